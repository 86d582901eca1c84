"""Adds a claimed job's children. A spawn for one queue saves the Rust library's step, so either can resume the job."""

import re
from collections.abc import Iterable
from itertools import islice
from typing import Any, cast

from ..._attachments.upload import upload_inputs
from ..._hooks.tracing import trace_headers
from ..._items.new_items import TASK_QUEUE, copy_items, encode_items
from ..._items.options import NewItem
from ..._model.errors import ActaError, ApiError, Cancelled, LeaseLost
from ..._model.request import LONG_PATIENCE
from ..._model.wire import bare_names, job_path, qualify, queue_path
from ..._model.workflow import Spawned
from ..._producing.producer import BaseQueue
from ..._runtime.stages import complete
from ..attempt import Attempt
from ..served import FAILURE_SUFFIX
from . import spawn_parts, steps
from .history import SPAWN_PREFIX, Slot, call_id, short
from .retries import Errors, StepOptions
from .spawn_parts import Part
from .step_call import StepCall
from .step_try import Failed

# A spawn gives the server the time that adding its children takes at this rate.
_SPAWNED_PER_SECOND = 100
_MAX_SPAWNED = 5000


class Spawn(StepCall):
    def __init__(
        self,
        attempt: Attempt,
        step: str,
        items: Iterable[NewItem],
        queue: str | BaseQueue | None,
        detached: bool,
        errors: Errors,
    ) -> None:
        super().__init__(attempt, step, StepOptions(errors=errors), SPAWN_PREFIX)
        self._items = items
        self._queue = queue
        self._detached = detached

    @property
    def _step(self) -> str:
        return self._slot.id.removeprefix(SPAWN_PREFIX)

    async def _before_slot(self) -> None:
        """Add the earlier calls of this name that were divided, and so are saved under other names."""
        history, number = self._history, 0
        while history.parts:
            step = call_id(self._shown, number := number + 1)
            if found := history.parts.pop(short(step), None):
                history.add_slot(self._name, found[0], Slot(SPAWN_PREFIX + step, number, found[1]))
            elif number > history.highest(self._name):
                break

    def _saved_as(self, saved: dict[str, Any]) -> str | None:
        return next((name for name in (self._slot.id, spawn_parts.note_name(self._step)) if name in saved), None)

    def _pass(self, saved_as: str) -> Spawned:
        saved, history = steps.read(self._attempt), self._history
        is_whole = saved_as == self._slot.id
        spawned = Spawned._parse(saved[saved_as]) if is_whole else spawn_parts.join(saved, saved[saved_as])
        history.reached.update([saved_as, *(() if is_whole else saved[saved_as])])
        history.children = max(history.children, spawned.children)
        return spawned

    async def _run_once(self) -> Any:
        self._history.note_news()
        await self._flush_stream()
        if failed := await self._to_the_end(self._add):
            return failed
        self._attempt.failure_log.has_saved_step = True
        return self._pass(self._saved_as(steps.read(self._attempt)) or self._slot.id)

    def _add(self) -> Failed | None:
        attempt, queue = self._attempt, self._queue
        try:
            given = list(islice(self._items, _MAX_SPAWNED + 1))
            children = copy_items(given, attempt.metadata)
            if len(children) > _MAX_SPAWNED:
                raise ValueError(f"a spawn takes at most {_MAX_SPAWNED} items; spawn them in several steps")
            usual = _usual_queue(attempt, queue)
            queues = [cast(str, item.get(TASK_QUEUE, usual)) if queue is None else usual for item in given]
            spawn = _Spawn(attempt, self._step, children, queues, self._detached)
            complete(spawn.add(list(dict.fromkeys(map(str, queues or [usual])))))
        except (Cancelled, LeaseLost):
            raise
        except Exception as error:
            # A hook may raise after the children were added. Later runs will find the result, and no failure.
            if error is attempt.ending or self._saved_as(steps.read(attempt)):
                attempt.end_regardless(error)
                raise
            return Failed(error)
        return None


def _usual_queue(attempt: Attempt, queue: str | BaseQueue | None) -> str:
    """The queue that the caller has given. Otherwise the parent's, or in an on-failure handler the failed job's."""
    if queue is None:
        return attempt.queue.removesuffix(FAILURE_SUFFIX) if "failure" in attempt.raw else attempt.queue
    if isinstance(queue, str):
        return qualify(queue)
    attempt.cipher.require_key_of(queue._cipher, "the children's queue")
    return queue._given_name


class _Spawn:
    def __init__(self, attempt: Attempt, step: str, children: list[NewItem], queues: list[str], detached: bool) -> None:
        self._attempt = attempt
        self._saved = steps.read(attempt)
        self._step = step
        self._children = children
        # The queue of each child.
        self._queues = list(map(str, queues))
        # Each part has all of them, so that a refusal leaves no child behind.
        self._bare_names = bare_names(*map(queue_path, dict.fromkeys(queues)))
        self._detached = detached
        self._parts: list[Part] = []

    async def add(self, queues: list[str]) -> None:
        """Send inside the enqueue hooks of all these queues, so that a hook that refuses leaves no child behind."""
        queue, *others = queues
        indexes = [index for index, own in enumerate(self._queues) if own == queue]

        async def send(children: list[NewItem]) -> Spawned:
            for index, child in zip(indexes, children, strict=True):
                self._children[index] = child
            if others:
                await self.add(others)
            else:
                self._send(queue)
            return spawn_parts.join(self._saved, _layout(part for part in self._parts if part.queue == queue))

        given = [self._children[index] for index in indexes]
        await self._attempt.holder.middleware.enqueue(queue, given, send, is_async=False)

    def _send(self, last_queue: str) -> None:
        batch = encode_items(self._children)
        is_divided = len(set(self._queues)) > 1
        if is_divided:
            self._parts = spawn_parts.divide(self._step, self._queues, batch)
        else:
            self._parts = [Part(last_queue, list(range(len(batch))), self._step)]
        self._refuse_changed_items()
        unsent = [part for part in self._parts if part.saved_as not in self._saved]
        if is_divided and unsent and (within := self._attempt.history.scope.steps):
            steps.ask(self._attempt, "inside", steps=[part.saved_as for part in unsent], within=within)
        for part in unsent:
            self._attempt.run(upload_inputs(queue_path(part.queue), [batch[index] for index in part.indexes], None))
        self._send_parts(batch)
        if is_divided:
            note, layout = spawn_parts.note_name(self._step), _layout(self._parts)
            steps.save(self._attempt, note, layout, layout)

    def _refuse_changed_items(self) -> None:
        """Going on with other items could add a child twice, or leave one out."""
        if spawn_parts.saved_parts(self._saved, self._step) - {part.saved_as for part in self._parts}:
            raise ActaError(
                f"the spawn {self._step!r} was interrupted after it had added to some of its queues, and now has other "
                "items for them; choose the items in a step, so that each run has the same"
            )

    def _send_parts(self, batch: list[dict[str, Any]]) -> None:
        # The server knows a ref only within one request, so later parts get its job's id.
        id_of_ref: dict[str, str] = {}
        for part in self._parts:
            items = [batch[index] for index in part.indexes]
            if part.saved_as not in self._saved:
                self._saved[part.saved_as] = self._post(part, [_with_ids(item, id_of_ref) for item in items])
                self._attempt.history.last_saved = SPAWN_PREFIX + self._step
            # A repeat of a whole spawn gets the first one's ids, whatever its own items are.
            ids = zip(items, self._saved[part.saved_as]["ids"], strict=False)
            id_of_ref.update((item["ref"], job_id) for item, job_id in ids if "ref" in item)

    def _post(self, part: Part, items: list[dict[str, Any]]) -> Any:
        attempt = self._attempt
        body = {"fence": attempt.fence, "step": part.step, "detached": self._detached, "items": items}
        if part.queue != attempt.queue:
            body["queue"] = part.queue
        path, patience = f"{job_path(attempt.id)}/children", LONG_PATIENCE + len(items) / _SPAWNED_PER_SECOND
        headers = trace_headers() | self._bare_names
        # The step's name makes a repeat harmless.
        with attempt.explaining_refusals():
            try:
                return attempt.holder.post(path, body, headers, patience).json()
            except LeaseLost as error:
                attempt.lose(str(error))
                raise
            except ApiError as error:
                _name_callers_item(error, part)
                raise


def _name_callers_item(error: ApiError, part: Part) -> None:
    """The server has counted only the items of one part."""
    if place := re.match(r"items\[(\d+)\]", error.field or ""):
        own = f"items[{part.indexes[int(place[1])]}]"
        error.field = own + place.string[place.end() :]
        error.args = (str(error).replace(place[0], own, 1),)


def _layout(parts: Iterable[Part]) -> spawn_parts.Layout:
    return {part.saved_as: part.indexes for part in parts}


def _with_ids(item: dict[str, Any], id_of_ref: dict[str, str]) -> dict[str, Any]:
    return {**item, "after": [id_of_ref.get(name, name) for name in item["after"]]} if "after" in item else item
