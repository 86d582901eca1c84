"""A test's ledger, as each process of the test sees it. It takes the jobs and steps that have committed."""

import json
import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from .._encryption.cipher import Cipher
from .._model.errors import ActaError, ApiError, LeaseLost
from .._model.json import encode
from .._model.wire import job_path, queue_path
from .._producing import keys
from .._runtime.process import PerProcess
from .._transport.endpoint import Endpoint
from .._transport.http import Http
from .application import ApplicationConnection
from .commits import Commits, remove_held_rows
from .journal import Entry, Journal, SavedStep

# Lists the running test servers for child processes, in either language.
VARIABLE = "ACTA_TEST_LEDGERS"

_POLL_SECONDS = 0.05
_RETRY_SECONDS = 10

running: list["TestLedger"] = []


class TestLedger:
    """`is_exclusive` means that no client may write to a real ledger while this one is running."""

    def __init__(self, url: str, folder: Path, is_exclusive: bool = False) -> None:
        self.url = url
        self.folder = folder
        self.is_exclusive = is_exclusive
        self.http = Http(Endpoint(url, None), _RETRY_SECONDS, None, verify=False)
        self.journal = Journal(folder / "transactions")
        self.commits = Commits()
        self._lock = PerProcess(threading.RLock)

    @property
    def database_url(self) -> str | None:
        """The PostgreSQL database that holds this ledger. It is kept in a file, because it may have a password."""
        url: str | None = json.loads((self.folder / "settings").read_bytes()).get("ledgerDatabase")
        return url

    @contextmanager
    def serving(self, database_url: str | None, has_relay: bool) -> Iterator[None]:
        """In the process that owns the server. A thread delivers for those who are waiting on the server."""

        def poll() -> None:
            while not stopped.wait(_POLL_SECONDS):
                with suppress(ActaError):  # The test's next request meets the same error.
                    if (delivered := self.deliver(keeps_refused=True)) and has_relay:
                        remove_held_rows(entry for entry in delivered if not entry.step)

        (self.folder / "settings").write_text(json.dumps({"ledgerDatabase": database_url, "hasRelay": has_relay}))
        stopped, poller = threading.Event(), threading.Thread(target=poll, name="acta-test-delivery", daemon=True)
        running.append(self)
        publish()
        poller.start()
        try:
            yield
        finally:
            running.remove(self)
            publish()
            stopped.set()
            poller.join()
            self.http.connections.close()
            with self.locked() as journal:
                remove_held_rows(journal.entries)

    @contextmanager
    def locked(self) -> Iterator[Journal]:
        with self._lock.get():
            self.journal.refresh()
            yield self.journal

    def record(self, entry: Entry, connection: ApplicationConnection, is_in_memory: bool = False) -> None:
        with self.locked() as journal:
            if is_in_memory or connection.is_in_test_case:
                self.commits.watch(entry.name, connection)
            journal.add(entry)

    def deliver(self, outbox_url: str | None = None, keeps_refused: bool = False) -> list[Entry]:
        """Add the jobs and steps that have committed, in the order in which they were written."""
        delivered = []
        with self.locked() as journal:
            entries = list(journal.pending.values())
            fates = self.commits.fates(entries, outbox_url)
            for entry in entries:
                if fates.get(entry.name) == "aborted":
                    journal.end(entry, [])
                elif fates.get(entry.name) == "committed":
                    self._add(entry, keeps_refused)
                    delivered.append(entry)
        return delivered

    def describe_pending(self) -> list[str]:
        with self.locked() as journal:
            reasons = (
                (entry.queue, self.commits.obstacles.get(entry.name, "its transaction has not committed"))
                for entry in journal.pending.values()
                if not entry.step
            )
            return [f"An enqueue in {queue} has not arrived: {reason}." for queue, reason in dict.fromkeys(reasons)]

    def _add(self, entry: Entry, keeps_refused: bool) -> None:
        try:
            ids = self._save_step(entry.step) if entry.step else self._add_jobs(entry)
        except (ApiError, LeaseLost) as error:
            self.journal.refresh()
            if entry.name not in self.journal.pending:  # Another process has delivered it, and settled its job.
                return
            if not keeps_refused:
                self.journal.end(entry, [])
            raise ActaError(f"the test's ledger refused what a transaction added to {entry.queue}: {error}") from error
        self.journal.end(entry, ids)

    def _add_jobs(self, entry: Entry) -> list[str]:
        # With the key, two processes may deliver the same entry.
        if "signalTo" in (first := json.loads(self.journal.with_ledger_ids(entry.items.encode()))[0]):
            target = keys.Target(first["signalTo"], entry.queue)
            self.http.run(keys.signal(Cipher(), target, first["name"], first["payload"], entry.name))
            return []
        headers = {"Idempotency-Key": entry.name}
        reply = self._post(f"{queue_path(entry.queue)}/items", f'{{"items":{entry.items}}}'.encode(), headers)
        return [item["id"] for item in reply["items"]]

    def _save_step(self, step: SavedStep) -> list[str]:
        body = {"robot": step["robot"], "fence": step["fence"], "name": step["name"]}
        try:
            self._post(f"{job_path(step['id'])}/steps", encode({**body, "value": json.loads(step["value"])}))
        except LeaseLost:
            raise LeaseLost(
                f"the step {step['name']!r} has committed after the claim of {step['id']} had ended; "
                "in production, that commit would have failed"
            ) from None
        return []

    def _post(self, path: str, body: bytes, headers: dict[str, str] | None = None) -> Any:
        path = self.journal.with_ledger_ids(path.encode()).decode()
        return self.http.request("POST", path, self.journal.with_ledger_ids(body), headers=headers)


def ledger_at(url: str) -> TestLedger | None:
    return next((ledger for ledger in running if url == ledger.url or url.startswith(f"{ledger.url}/")), None)


def exclusive_ledger() -> TestLedger | None:
    return next((ledger for ledger in reversed(running) if ledger.is_exclusive), None)


def publish() -> None:
    if running:
        listed = [{"url": each.url, "folder": str(each.folder), "isExclusive": each.is_exclusive} for each in running]
        os.environ[VARIABLE] = json.dumps(listed)
    else:
        os.environ.pop(VARIABLE, None)


def inherit() -> None:
    """Join the tests of the parent process."""
    for listed in json.loads(os.environ.get(VARIABLE) or "[]"):
        running.append(TestLedger(listed["url"], Path(listed["folder"]), listed["isExclusive"]))
