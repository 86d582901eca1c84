"""A claimed job's children and dependencies. The steps are those of the Rust library, so either can resume the job."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import TYPE_CHECKING, Any

from ..._attachments.upload import upload_inputs
from ..._errors import LeaseLost
from ..._new_items import copy_items, encode_items
from ..._options import NewItem
from ..._request import LONG_PATIENCE, Listing
from ..._tracing import trace_headers
from ..._wire import job_path, queue_path, split_queue
from ..._workflow import ChildCounts, JobResult, LinkStatus, Spawned
from ..undecryptable import decrypt
from . import steps
from .history import SPAWN_PREFIX

if TYPE_CHECKING:
    from ..._queue import BaseQueue
    from ..item import Item

# The slowest server that a spawn waits for.
_SPAWNED_PER_SECOND = 100
_MAX_SPAWNED = 5000


class Children:
    """The children that a wait has covered, all of which have finished. `counts` has their number by status."""

    def __init__(self, item: Item, counts: ChildCounts) -> None:
        self.counts = counts
        self._item = item

    def results(self, status: LinkStatus | None = None) -> Iterator[JobResult]:
        """List their outputs and failures in the order in which they were spawned, a page at a time."""
        if self.counts.total == 0:
            return iter(())
        return related(self._item, "children", first=self.counts.total, status=status)

    def __repr__(self) -> str:
        return f"<Children of {self._item.id}: {self.counts}>"


def spawn(item: Item, step: str, items: Iterable[NewItem], queue: str | BaseQueue | None, detached: bool) -> None:
    """Add the children, unless an earlier run has."""
    steps.check_name(step)
    item._pending.stop_if_halted(item)
    item.check()
    name, saved = SPAWN_PREFIX + step, steps.read(item)
    if name in saved:
        return
    children = copy_items(islice(items, _MAX_SPAWNED + 1), item.metadata)
    if len(children) > _MAX_SPAWNED:
        raise ValueError(f"a spawn takes at most {_MAX_SPAWNED} items; spawn them in several steps")
    body: dict[str, Any] = {"fence": item.fence, "step": step, "detached": detached}
    if isinstance(queue, str):
        body["queue"] = "/".join(split_queue(queue))
    elif queue is not None:
        item._cipher.require_key_of(queue._cipher, "the children's queue")
        body["queue"] = queue.name

    def send(children: list[NewItem]) -> Spawned:
        saved[name] = _send(item, name, body, encode_items(children))
        return Spawned._parse(saved[name])

    item._queue_worker.middleware.enqueue(body.get("queue", item.queue), children, send)


def _send(item: Item, name: str, body: dict[str, Any], batch: list[dict[str, Any]]) -> Any:
    steps.note_start(item, name)
    steps.note_if_inner(item, name)
    item._run(upload_inputs(queue_path(body.get("queue", item.queue)), batch, None))
    path, patience = f"{job_path(item.id)}/children", LONG_PATIENCE + len(batch) / _SPAWNED_PER_SECOND
    # The step's name makes a repeat harmless.
    with item._explaining_refusals():
        try:
            return item._queue_worker.post(
                path, {**body, "items": batch}, headers=trace_headers(), timeout=patience
            ).json()
        except LeaseLost as error:
            if item._outcome is None:
                item._queue_worker.lose(item, str(error))
            raise


def pass_spawn(item: Item, step: str) -> Spawned:
    return Spawned._parse(steps.replay(item, SPAWN_PREFIX + step, SPAWN_PREFIX + step))


def count_first(item: Item, first: int) -> ChildCounts:
    return ChildCounts._parse(_get(item, "children/counts", {"first": first}))


def related(item: Item, route: str, **selection: Any) -> Iterator[JobResult]:
    for page in related_pages(item, route, **selection):
        yield from page


def related_pages(item: Item, route: str, **selection: Any) -> Iterator[list[JobResult]]:
    listing = Listing(route, JobResult._parse, selection)
    request = listing.first()
    while request:
        page = _get(item, route, request.params)
        # A token that has lost the claim may get only ids and statuses, which must not pass for empty outputs.
        if any("queue" not in job and job["status"] != "missing" for job in page["items"]):
            item._confirm_lease()
        for raw in page["items"]:
            raw.update(payload=decrypt(item, raw.get("payload")), output=decrypt(item, raw.get("output")))
        yield [listing.parse(raw) for raw in page["items"]]
        request = listing.after(request, page)


def _get(item: Item, route: str, params: dict[str, Any] | None) -> Any:
    item._queue_worker.owner.require(item.id)
    with item._explaining_refusals():
        return item._queue_worker.get(f"{job_path(item.id)}/{route}", params)
