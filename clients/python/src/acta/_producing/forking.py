"""Adds a job that runs another again from a step."""

from typing import Any

from .._hooks.middleware import Chain
from .._items.options import NewItem
from .._model.job import Forked, Job
from .._model.request import MAX_PATIENCE, Operation, Request
from .._model.wire import fields, job_path, new_enqueue_key, segment
from .._transport.http import Http
from .keys import Target, send


class Fork:
    def __init__(
        self, target: Target, from_step: str, idempotency_key: str | None, dry_run: bool, reason: str | None
    ) -> None:
        self._target = target
        self._key = segment("key", idempotency_key) if idempotency_key else new_enqueue_key()
        self._is_dry_run = dry_run
        self._fields = fields({"from_step": from_step, "dry_run": dry_run, "reason": reason})

    async def add(self, http: Http, middleware: Chain, payload: Any, *, is_async: bool) -> Forked:
        """A `payload` of `...` keeps the original's. Without `is_async`, it blocks and never suspends."""

        async def post(items: list[NewItem]) -> list[Forked]:
            return [await http.run_async(self._post(items), is_async=is_async)]

        if payload is ...:
            return (await post([]))[0]
        if self._is_dry_run or not middleware.has_enqueue_hooks:
            return (await post(middleware.cipher.encrypt_items([{"payload": payload}])))[0]
        # A worker's hook may expect what these do to a payload, and they may choose by the job's queue and name.
        reading = send(self._target, lambda job_id: Request("GET", job_path(job_id)))
        original = Job(await http.run_async(reading, is_async=is_async))
        self._target = Target(original.id)
        item: NewItem = {"payload": payload, "name": original.name, "metadata": original.metadata}
        return (await middleware.enqueue(original.queue, [item], post, is_async=is_async))[0]

    def _post(self, items: list[NewItem]) -> Operation[Forked]:
        """`items` is empty, or has the new payload."""
        body = self._fields | ({"payload": items[0].get("payload")} if items else {})

        def request_for(job_id: str) -> Request:
            # The server copies the job's files and its stream before it answers.
            path, headers = f"{job_path(job_id)}/fork", {"Idempotency-Key": self._key}
            return Request("POST", path, body, headers=headers, patience=MAX_PATIENCE)

        forked = yield from send(self._target, request_for)
        return Forked(forked.get("id"), forked["created"], forked["repeats"])
