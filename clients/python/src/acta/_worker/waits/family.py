"""A claimed job's children and dependencies. The steps are those of the Rust library, so either can resume the job."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import Any

from ..._attachments.upload import upload_inputs
from ..._errors import LeaseLost
from ..._new_items import TASK_QUEUE, copy_items, encode_items
from ..._options import NewItem
from ..._producer import BaseQueue
from ..._request import LONG_PATIENCE, Listing
from ..._tracing import trace_headers
from ..._wire import job_path, queue_path, split_queue
from ..._workflow import ChildCounts, JobResult, LinkStatus, Spawned
from ..attempt import Attempt
from ..served import FAILURE_SUFFIX
from ..undecryptable import decrypt
from . import steps
from .history import SPAWN_PREFIX

# A spawn gives the server the time that adding its children takes at this rate.
_SPAWNED_PER_SECOND = 100
_MAX_SPAWNED = 5000


class Children:
    """The children that a wait has covered, all of which have finished. `counts` has their number by status."""

    def __init__(self, attempt: Attempt, counts: ChildCounts) -> None:
        self.counts = counts
        self._attempt = attempt

    def results(self, status: LinkStatus | None = None) -> Iterator[JobResult]:
        """List their outputs and failures in the order in which they were spawned, a page at a time."""
        if self.counts.total == 0:
            return iter(())
        return related(self._attempt, "children", first=self.counts.total, status=status)

    def __repr__(self) -> str:
        return f"<Children of {self._attempt.id}: {self.counts}>"


def spawn(
    attempt: Attempt,
    step: str,
    items: Iterable[NewItem],
    metadata: Mapping[str, str],
    queue: str | BaseQueue | None,
    detached: bool,
) -> None:
    """Add the children, unless an earlier run has."""
    steps.check_name(step)
    attempt.stop_if_halted()
    attempt.check()
    name, saved = SPAWN_PREFIX + step, steps.read(attempt)
    if name in saved:
        return
    given = list(islice(items, _MAX_SPAWNED + 1))
    children = copy_items(given, metadata)
    if len(children) > _MAX_SPAWNED:
        raise ValueError(f"a spawn takes at most {_MAX_SPAWNED} items; spawn them in several steps")
    body: dict[str, Any] = {"fence": attempt.fence, "step": step, "detached": detached}
    if isinstance(queue, str):
        body["queue"] = "/".join(split_queue(queue))
    elif queue is not None:
        attempt.cipher.require_key_of(queue._cipher, "the children's queue")
        body["queue"] = queue.name
    elif (usual := _usual_queue(attempt, given)) != attempt.queue:
        body["queue"] = usual

    def send(children: list[NewItem]) -> Spawned:
        saved[name] = _send(attempt, name, body, encode_items(children))
        return Spawned._parse(saved[name])

    attempt.holder.middleware.enqueue(body.get("queue", attempt.queue), children, send)


def _usual_queue(attempt: Attempt, items: list[NewItem]) -> str:
    """The queue of the items' task. Without a task, the parent's, or in an on-failure handler the failed job's."""
    own = attempt.queue.removesuffix(FAILURE_SUFFIX) if "failure" in attempt.raw else attempt.queue
    first, *others = sorted({str(item.get(TASK_QUEUE, own)) for item in items} or {own})
    if others:
        raise ValueError(
            f"a spawn adds to one queue, but its items are for {first} and {others[0]}; "
            "spawn those of each queue in a step of their own, or pass `queue`"
        )
    return first


def _send(attempt: Attempt, name: str, body: dict[str, Any], batch: list[dict[str, Any]]) -> Any:
    steps.note_start(attempt, name)
    steps.note_if_inner(attempt, name)
    attempt.run(upload_inputs(queue_path(body.get("queue", attempt.queue)), batch, None))
    path, patience = f"{job_path(attempt.id)}/children", LONG_PATIENCE + len(batch) / _SPAWNED_PER_SECOND
    # The step's name makes a repeat harmless.
    with attempt.explaining_refusals():
        try:
            return attempt.holder.post(path, {**body, "items": batch}, headers=trace_headers(), timeout=patience).json()
        except LeaseLost as error:
            if attempt.outcome is None:
                attempt.holder.lose(attempt, str(error))
            raise


def pass_spawn(attempt: Attempt, step: str) -> Spawned:
    return Spawned._parse(steps.replay(attempt, SPAWN_PREFIX + step, SPAWN_PREFIX + step))


def related(attempt: Attempt, route: str, **selection: Any) -> Iterator[JobResult]:
    for page in related_pages(attempt, route, **selection):
        yield from page


def related_pages(attempt: Attempt, route: str, **selection: Any) -> Iterator[list[JobResult]]:
    listing = Listing(route, JobResult._parse, selection)
    request = listing.first()
    while request:
        page = _get(attempt, route, request.params)
        # A token that has lost the claim may get only ids and statuses, which must not pass for empty outputs.
        if any("queue" not in job and job["status"] != "missing" for job in page["items"]):
            attempt.confirm_lease()
        for raw in page["items"]:
            raw.update(payload=decrypt(attempt, raw.get("payload")), output=decrypt(attempt, raw.get("output")))
        yield [listing.parse(raw) for raw in page["items"]]
        request = listing.after(request, page)


def _get(attempt: Attempt, route: str, params: dict[str, Any] | None) -> Any:
    attempt.holder.owner.require(attempt.id)
    with attempt.explaining_refusals():
        return attempt.holder.get(f"{job_path(attempt.id)}/{route}", params)
