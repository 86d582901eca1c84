"""A claimed job's children and dependencies. The steps are those of the Rust library, so either can resume the job."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any

from ._batch import encode_items
from ._errors import LeaseLost
from ._job import NewItem
from ._outcome import Suspend
from ._request import LONG_PATIENCE, Listing
from ._tracing import trace_headers
from ._uploads import upload_inputs
from ._wire import job_path, queue_path, split_queue
from ._workflow import ChildCounts, JobResult, LinkStatus, Spawned

if TYPE_CHECKING:
    from ._item import Item
    from ._queue import BaseQueue

SPAWN_PREFIX = "acta.spawn:"
WAIT_PREFIX = "acta.children:"
CHILDREN_SIGNAL = "acta.children"
RESERVED_SIGNALS = (CHILDREN_SIGNAL, "acta.dependencies")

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


def spawn(item: Item, step: str, items: Iterable[NewItem], queue: str | BaseQueue | None, detached: bool) -> Spawned:
    item.check()
    name = SPAWN_PREFIX + step
    if name not in item._steps:
        batch = encode_items(islice(items, _MAX_SPAWNED + 1))
        if len(batch) > _MAX_SPAWNED:
            raise ValueError(f"a spawn takes at most {_MAX_SPAWNED} items; spawn them in several steps")
        body: dict[str, Any] = {"fence": item.fence, "step": step, "detached": detached, "items": batch}
        if queue is not None:
            body["queue"] = "/".join(split_queue(queue)) if isinstance(queue, str) else queue.name
        item._run(upload_inputs(queue_path(body["queue"]) if "queue" in body else item._session.path, batch, None))
        patience = LONG_PATIENCE + len(batch) / _SPAWNED_PER_SECOND
        # The step's name makes a repeat harmless.
        with item._explaining_refusals():
            try:
                response = item._session.post(
                    f"{job_path(item.id)}/children", body, headers=trace_headers(), timeout=patience
                )
            except LeaseLost as error:
                if item._outcome is None:
                    item._session.lose(item, str(error))
                raise
        item._steps[name] = response.json()
    item._note_passed(name)
    return Spawned._parse(item._steps[name])


def wait(item: Item, number: int) -> Children:
    """The wait saves how many children it covers, so that a later run does not count those of later spawns."""
    covered = item._step(f"{WAIT_PREFIX}{number}", partial(_spawned_so_far, item))
    counts = ChildCounts._parse(_get(item, "children/counts", {"first": covered})) if covered else ChildCounts()
    if counts.unfinished:
        raise Suspend({"outcome": "wait", "signal": CHILDREN_SIGNAL})
    return Children(item, counts)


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
        yield [listing.parse(raw) for raw in page["items"]]
        request = listing.after(request, page)


def _spawned_so_far(item: Item) -> int:
    steps = list(item._steps.items())  # Another coroutine may be saving one.
    return max((value["children"] for name, value in steps if name.startswith(SPAWN_PREFIX)), default=0)


def _get(item: Item, route: str, params: dict[str, Any] | None) -> Any:
    item._session.owner.require(item.id)
    with item._explaining_refusals():
        return item._session.get(f"{job_path(item.id)}/{route}", params)
