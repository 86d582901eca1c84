"""The connection to a ledger, and operations on single jobs."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from typing_extensions import Self

from .._attachments.attachment import Attachment, FilePath, Writable
from .._attachments.download import Downloads
from .._hooks.middleware import Middleware, chain_of_client
from .._model.job import Forked, Job
from .._model.stream import StreamEvent
from .._model.wire import FOREVER, Duration, seconds
from .._model.workflow import ChildCounts, Graph, JobResult, LinkStatus, Retried, Signal, Step
from .._producing import keys, operations
from .._producing import schedule as _schedule
from .._producing.following import Follower
from .._producing.forking import Fork
from .._producing.keys import Target
from .._producing.producer import BaseQueue
from .._producing.schedule import Schedule
from .._producing.streams import StreamReader
from .._runtime.stages import complete
from .._transaction.outbox import USUAL_TABLE
from .._transaction.staging import Staging
from .._transport.endpoint import Endpoint
from .._transport.http import Http
from .._transport.relay import Relay
from .._transport.trust import Verify
from .queue import Queue


class BaseClient:
    def __init__(
        self,
        url: str | None = None,
        token: str | None = None,
        *,
        retry_for: Duration = 60,
        timeout: Duration | None = None,
        verify: Verify = True,
        outbox: str | None = None,
        relay: str | None = None,
        wake: bool = False,
        middleware: Sequence[Middleware] | None = None,
        encrypt: bool = True,
    ) -> None:
        """Create a client. It connects at its first request.

        - `url` is by default `ACTA_URL`, or else the server at `http://127.0.0.1:7878`. With a database's URL, such as
          `sqlite:acta.db` or `postgres://HOST/DATABASE`, the first request starts a private server, which ends with
          this process. A server's URL may have a path. A percent-encoded user and password in it are sent in place of
          the token, for a reverse proxy.
        - `token` is for a server, and `ACTA_TOKEN` by default. Without one, the client finds the secret of an
          `orchestrator serve` that the same user runs on this machine.
        - `retry_for` is how long network errors and 503 responses are retried before `Unavailable` is raised.
        - `timeout` is the longest that a request takes with its retries, after which it raises `CallTimedOut`. The
          default is `retry_for`, but at least 10 seconds, and up to 130 for a large batch. It bounds neither a name
          lookup nor a worker's requests.
        - `verify` is the path of a CA file or folder, which each new connection reads again, or an `ssl.SSLContext`,
          which is used as it is. By default the client trusts `SSL_CERT_FILE` and `SSL_CERT_DIR`, or else the system's
          and the public CAs. It also trusts `CURL_CA_BUNDLE`.
        - `outbox` names the table for `enqueue_in`, which is then used even if the database has a ledger.
        - `relay`, by default `ACTA_RELAY`, says who delivers the outbox's rows if `url` is a database's. With the URL
          of the outbox's database, this client's workers do. `"elsewhere"` means `orchestrator serve --outbox` or
          `orchestrator outbox relay`. Workers relay a SQLite file and Django's `DATABASE` without it. For any other
          outbox, `enqueue_in` raises `ActaError` until it is set.
        - `wake` has PostgreSQL notify idle workers when an `enqueue_in` commits, so that they find the job at once
          instead of within a second. Such transactions commit one at a time.
        - `middleware`, the outermost first, surrounds this client's enqueues and its workers' handlers.
        - `encrypt=False` ignores `ACTA_ENCRYPTION_KEYS` and `ACTA_ENCRYPTION_READABLE`. Otherwise, if either is set,
          the client gets an `Encryption` from them, as the command line does, unless `middleware` has one. It raises
          if the keys are empty or invalid, or if the extra `acta-client[encryption]` is not installed.

        The token needs these rights:

        - `add` allows enqueues with their files, `schedule`, `unschedule`, Robocorp outputs, and a `spawn` into that
          queue.
        - `consume` allows loops, workers and Robocorp inputs, with steps, waits and files. It also allows reading the
          jobs that this token claimed last, with their logs, files, children and dependencies.
        - `follow` allows `job`, `result`, `follow` and `stream` for the jobs that this token added.
        - `read` allows all reading, including `find`, `steps`, `graph` and `schedules`.
        - `signal` allows `signal`.
        - `operate` allows `cancel`, `restart`, `retry`, and setting a queue's limits and settings. With `read` and
          `add`, it allows `fork`.
        """
        relaying = Relay(relay, outbox or USUAL_TABLE)
        endpoint = Endpoint(url, token, relaying.outboxes)
        del url, token, relay  # Error reporters print a frame's variables.
        relaying.check()
        limit = None if timeout is None else seconds("timeout", timeout)
        if limit == 0:
            raise ValueError("timeout must be greater than zero; leave it out to bound calls by retry_for")
        self._middleware = chain_of_client(() if middleware is None else middleware, encrypt)
        self._cipher = self._middleware.cipher
        self._staging = Staging(outbox, wake, has_relay=relaying.is_set or not endpoint.private)
        self._http = Http(endpoint, seconds("retry_for", retry_for), limit, verify)
        if not endpoint.private:
            relaying.check_with_server(endpoint.url)


class Client(BaseClient):
    """A connection to a ledger, through its database or a server, which threads and forked children may share.

    `AsyncClient` has the same arguments and methods, as coroutines and async iterators.
    """

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections, as the end of a `with` block does.

        Once a process has closed all its clients of a database, their private server disconnects from it.
        """
        self._http.connections.close()

    def queue(self, name: str) -> Queue:
        """Refer to `jobs/NAME`, `transactions/NAME` or `plain/NAME`. A bare name is a transaction queue.

        If a bare name has no queue yet, but one of another kind has that name, its requests raise `ApiError`.
        """
        return Queue(self._http, name, self._staging, self._middleware)

    def job(self, job_id: str) -> Job:
        """Read a job."""
        return self._http.run(operations.job(self._cipher, job_id))

    def result(self, job_id: str, timeout: Duration = FOREVER, *, queue: str | BaseQueue | None = None) -> Any:
        """Wait for a job and return its output. Raises JobFailed, or TimeoutError even if the server is silent.

        `job_id` may be the job's key, which is looked up if no job has that id. If several jobs have the key, an
        `ApiError` with the status 409 lists them. With `queue`, only that queue's jobs count. An id from another queue
        raises `ApiError`.

        With `timeout=0` it looks once; otherwise a silent server gets at least a second. It waits out an outage,
        unless the client has a `timeout`. It waits on the server, but polls at least once a second on a worker's
        background loop, and in `AsyncClient` beyond 100 waiting coroutines.

        In an async handler, use `AsyncClient.result`, because this call blocks an application's event loop. On the
        background loop, the awaited job's handler keeps running, and new jobs and later ones of the caller's name get
        their own loops. Other handlers pause for up to 30 seconds, or 2 while the awaited job is unclaimed. If one of
        them then blocks on a `threading.Lock` that the caller holds, the loop stops for good. Cancelling the handler
        raises CancelledError here. On either loop, a call without `timeout` that would wait for ever raises ActaError.
        """
        return self._http.run(keys.result(self._cipher, Target(job_id, queue), timeout, self._http.timeout))

    def follow(self, job_id: str, timeout: Duration = FOREVER) -> Iterator[Job]:
        """Yield a job now and whenever its state, attempts or progress change, until it has finished in any way.

        Quick changes may arrive as one.
        """
        follower = Follower(self._cipher, job_id, timeout, self._http.timeout)
        while not follower.has_ended:
            yield self._http.run(follower.next_change())

    def stream(
        self,
        job_id: str,
        *,
        after: str | None = None,
        children: bool = False,
        timeout: Duration = FOREVER,
        queue: str | BaseQueue | None = None,
    ) -> Iterator[StreamEvent]:
        """Yield the events that a job emits, with its progress and states, until its `"end"`.

        `after` is the `cursor` of the last event that you have. `children` adds the events of the children that the job
        awaits, and of theirs. `job_id` may be the job's key, and an outage is waited out, as in `result`.

        If the job has not finished within `timeout`, `TimeoutError` follows the events so far.
        """
        reader = StreamReader(self._cipher, Target(job_id, queue), after, children, timeout, self._http.timeout)
        while not reader.has_ended:
            yield from map(reader.parse, self._http.run(reader.next_page()))

    def logs(self, job_id: str) -> str:
        """Read a job's whole log."""
        return self._http.run(operations.logs(job_id))

    def attachments(self, job_id: str) -> list[Attachment]:
        """List a job's files: its inputs, then the results of each attempt."""
        return self._http.run(Downloads(job_id).list_all())

    def download(self, job_id: str, folder: FilePath, *files: str | Attachment) -> list[Path]:
        """Save these files in `folder`, or else the newest of each name. Returns their paths.

        Each is written under a temporary name, and then replaces any file of its own name. An unknown name raises
        `FileNotFoundError`. `Attachment` describes how transfers are checked and retried.
        """
        return self._http.run(Downloads(job_id).save(folder, files))

    def download_to(self, job_id: str, file: str | Attachment, stream: Writable) -> None:
        """Write a file to a binary stream. After an error, discard what was written to the stream."""
        self._http.run(Downloads(job_id).write(file, stream))

    def read_attachment(self, job_id: str, file: str | Attachment) -> bytes:
        """Read a whole file into memory. A name stands for the newest file that has it."""
        return self._http.run(Downloads(job_id).read(file))

    def cancel(
        self, job_id: str, *, force: bool = False, reason: str | None = None, queue: str | BaseQueue | None = None
    ) -> None:
        """Cancel a job. A running one is asked to stop, or with `force` is taken from its robot.

        `job_id` may be the job's key, as in `result`.
        """
        self._http.run(keys.cancel(Target(job_id, queue), force, reason))

    def restart(
        self, job_id: str, *, keep_steps: bool | None = None, from_step: str | None = None, reason: str | None = None
    ) -> list[str]:
        """Run a failed or cancelled job again. It keeps its saved steps, and so resumes at the step that failed.

        `keep_steps=False` starts over, and `from_step` runs again from the step or wait of that name. Returns the names
        of the saved steps that will run again.
        """
        return self._http.run(operations.restart(job_id, keep_steps, from_step, reason))

    def steps(self, job_id: str, *, queue: str | BaseQueue | None = None) -> list[Step]:
        """List a job's steps, spawns and waits, in the order in which they were first saved.

        `job_id` may be the job's key, as in `result`. A value whose key the client lacks stays encrypted.
        """
        return self._http.run(keys.steps(self._cipher, Target(job_id, queue)))

    def fork(
        self,
        job_id: str,
        *,
        from_step: str,
        payload: Any = ...,
        idempotency_key: str | None = None,
        dry_run: bool = False,
        reason: str | None = None,
        queue: str | BaseQueue | None = None,
    ) -> Forked:
        """Add a job that runs this one again from a step. The original may be in any state, and is not changed.

        `from_step` is a name from `steps`. The fork has the saved steps and the events from before it, and the
        original's options, metadata and input files, but not its keys. It has the original's payload unless you pass
        one. A task's payload is the dict of its arguments.

        A new payload passes the enqueue hooks, with the original's queue, name and metadata. Only their change to the
        payload is used. An inherited payload passes no hook, and neither does a dry run.

        `dry_run` only says what would run again. A network retry adds no second fork. Pass an `idempotency_key` to make
        repeating the whole call safe too. `job_id` may be the job's key, as in `result`.
        """
        fork = Fork(Target(job_id, queue), from_step, idempotency_key, dry_run, reason)
        return complete(fork.add(self._http, self._middleware, payload, is_async=False))

    def signal(
        self,
        job_id: str,
        name: str,
        payload: Any = None,
        *,
        idempotency_key: str | None = None,
        queue: str | BaseQueue | None = None,
    ) -> None:
        """Send a signal for `Item.wait_signal` or `take_signals`. A job gets at most one for each `idempotency_key`.

        The request is retried only if it has such a key. `job_id` may be the job's key, as in `result`.
        """
        self._http.run(keys.signal(self._cipher, Target(job_id, queue), name, payload, idempotency_key))

    def unread_signals(self, job_id: str, *, queue: str | BaseQueue | None = None) -> list[Signal]:
        """List the signals that a job's handler has not taken. Those of one name are in the order of their arrival.

        One can arrive after the handler's last look, so ask once the job has finished. `job_id` may be the job's key.
        """
        return self._http.run(keys.unread_signals(self._cipher, Target(job_id, queue)))

    def children(self, job_id: str, status: LinkStatus | None = None) -> Iterator[JobResult]:
        """List the children that a job awaits, in the order in which it spawned them."""
        return self._http.iterate(operations.related(self._cipher, job_id, "children", status))

    def child_counts(self, job_id: str) -> ChildCounts:
        """Count those children by status."""
        return self._http.run(operations.child_counts(job_id))

    def dependencies(self, job_id: str, status: LinkStatus | None = None) -> Iterator[JobResult]:
        """List the jobs that a job runs after, in the order of its `after`."""
        return self._http.iterate(operations.related(self._cipher, job_id, "dependencies", status))

    def graph(self, job_id: str) -> Graph:
        """Read the workflow around a job."""
        return self._http.run(operations.graph(job_id))

    def retry(self, job_id: str, *, reason: str | None = None) -> Retried:
        """Restart the failed jobs of a job's workflow, and those that they cancelled. They keep their steps.

        After `Unavailable`, call it again.
        """
        return self._http.run(operations.retry(job_id, reason))

    def schedules(self) -> list[Schedule]:
        """List the schedules of the queues that the token may read."""
        return self._http.run(_schedule.read_all())
