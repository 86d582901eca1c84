"""What all queue objects share: the name, and the ways of adding items."""

from collections.abc import Iterable
from typing import Any

from .._encryption.cipher import Cipher
from .._hooks.middleware import Chain
from .._items.new_items import encode_items
from .._items.options import NewItem
from .._model.job import Added, Staged
from .._model.remainder import Remainder
from .._model.request import Operation, Request
from .._model.wire import NAME_RULE, is_name, qualify, queue_path
from .._runtime.process import PerProcess
from .._runtime.threads import on_file_thread
from .._transaction.connection import stage
from .._transaction.staging import NoLedger, Staging
from .._transport.http import Http
from . import operations
from .announcements import announce, repeat_refused


class BaseQueue:
    def __init__(self, http: Http, name: str, staging: Staging, middleware: Chain) -> None:
        # Unlike `name`, it tells whether the user has left out the kind.
        self._given_name = qualify(name)
        self.name = str(self._given_name)
        self._http = http
        self._staging = staging
        self._middleware = middleware
        self._path = queue_path(name)
        self._remainder: PerProcess[Remainder | None] = PerProcess(lambda: None)

    @property
    def remainder(self) -> Remainder | None:
        """What the latest loop or worker on this object left, and why. None until it has run out of items.

        It stays `None` if the run was cut short, such as by `break` or a signal.
        """
        return self._remainder.get()

    @property
    def _cipher(self) -> Cipher:
        return self._middleware.cipher

    async def _add(
        self, items: Iterable[NewItem], idempotency_key: str | None = None, *, is_async: bool
    ) -> list[Added]:
        """Without `is_async`, it blocks and never suspends. So does `_stage`."""

        async def send(items: list[NewItem]) -> list[Added]:
            http, batch = self._http, encode_items(items)
            if http.endpoint.is_private:  # That server joins concurrent enqueues itself.
                return await http.run_async(operations.add(self._path, batch, idempotency_key), is_async=is_async)
            with http.sharing.get().enter(http.call, self._path, batch, idempotency_key) as caller:
                if caller and (added := await caller.wait(is_async)):
                    return [added]
                add = operations.add(self._path, batch, idempotency_key, caller.started if caller else None)
                return await http.run_async(add, is_async=is_async)

        return await self._middleware.enqueue(self.name, items, send, is_async=is_async)

    async def _stage(self, connection: Any, items: Iterable[NewItem], *, is_async: bool) -> list[Staged]:
        async def send(items: list[NewItem]) -> list[Staged]:
            return await self._write_in(connection, encode_items(items), is_async)

        return await self._middleware.enqueue(self.name, items, send, is_async=is_async)

    async def _stage_signal(self, connection: Any, job_id: str, name: str, payload: Any, *, is_async: bool) -> None:
        if not isinstance(job_id, str) or not job_id:
            raise ValueError(f"{job_id!r} is not a job id or key")
        if not is_name(name):
            raise ValueError(f"invalid signal name {name!r}: use {NAME_RULE}")
        self._cipher.refuse_late_keys()
        # In an outbox, the lane keeps the signals of one job in order.
        signal = {"signalTo": job_id, "lane": job_id, "name": name, "payload": self._cipher.encrypt(payload, job_id)}
        await self._write_in(connection, [signal], is_async)

    async def _write_in(self, connection: Any, jobs: list[dict[str, Any]], is_async: bool) -> list[Staged]:
        if refused := repeat_refused(self._http):
            await on_file_thread(refused.wait) if is_async else refused.wait()
        try:
            written = await stage(connection, self._staging_for(connection), self.name, jobs, is_async)
        except NoLedger:
            await self._http.run_async(self._create_ledger(), is_async=is_async)
            written = await stage(connection, self._staging_for(connection), self.name, jobs, is_async)
        if announcement := announce(self._http, written.file):
            await on_file_thread(announcement.wait) if is_async else announcement.wait()
        return written.items

    def _staging_for(self, connection: Any) -> Staging:
        """The test kit replaces it."""
        return self._staging

    def _create_ledger(self) -> Operation[None]:
        """A private server creates its ledger at its first request, whatever that is."""
        if (private := self._http.endpoint.private) and private.is_postgres:
            yield Request("GET", "/schedules")
