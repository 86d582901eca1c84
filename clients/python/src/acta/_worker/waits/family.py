"""Reads a claimed job's children and dependencies."""

from collections.abc import Iterator
from itertools import chain
from typing import Any, NamedTuple

from ..._model.request import Listing
from ..._model.workflow import ChildCounts, JobResult, LinkStatus
from ..attempt import Attempt
from ..undecryptable import decrypt
from . import steps
from .history import SEEN_PREFIX
from .spawn_parts import in_callers_order


class Covered(NamedTuple):
    """What a wait has found out about its children."""

    counts: ChildCounts
    # The name of the note that records how they had ended, unless all had succeeded.
    outcomes: str | None


class Children:
    """The children that a wait has covered, all of which have finished.

    If any has not succeeded, the job fails with the code `child-failed`, unless the handler reads `counts` or calls
    `results`, and so decides for itself.
    """

    def __init__(self, attempt: Attempt, covered: Covered) -> None:
        self._counts, self._outcomes = covered
        self._attempt = attempt

    @property
    def counts(self) -> ChildCounts:
        """Their number by status."""
        return look_at(self._attempt, self._counts)

    def results(self, status: LinkStatus | None = None) -> Iterator[JobResult]:
        """List their outputs and failures in the order in which they were spawned, a page at a time."""
        return chain.from_iterable(children_pages(self._attempt, self.counts, self._outcomes, status))

    def __repr__(self) -> str:
        return f"<Children of {self._attempt.id}: {self._counts}>"


def look_at(attempt: Attempt, counts: ChildCounts) -> ChildCounts:
    """Note that the handler knows how these children have ended. A later run may skip the place, inside a step."""
    history = attempt.history
    if counts.succeeded < counts.total and counts.total > history.seen_children:
        history.seen_children = counts.total
        if (note := f"{SEEN_PREFIX}{counts.total}") not in steps.read(attempt):
            attempt.unsaved.notes[note] = True
    return counts


def children_pages(
    attempt: Attempt, counts: ChildCounts, outcomes: str | None, status: LinkStatus | None
) -> Iterator[list[JobResult]]:
    if counts.total:
        pages = related_pages(attempt, "children", first=counts.total, outcomes=outcomes, status=status)
        yield from in_callers_order(steps.read(attempt), pages)


def related_pages(attempt: Attempt, route: str, **selection: Any) -> Iterator[list[JobResult]]:
    listing = Listing(route, JobResult._parse, selection)
    request = listing.first()
    while request:
        page = attempt.get(route, request.params)
        # A token that has lost the claim may get only ids and statuses, which must not pass for empty outputs.
        if any("queue" not in job and job["status"] != "missing" for job in page["items"]):
            attempt.confirm_lease()
        for raw in page["items"]:
            raw.update(payload=decrypt(attempt, raw.get("payload")), output=decrypt(attempt, raw.get("output")))
        yield [listing.parse(raw) for raw in page["items"]]
        request = listing.after(request, page)
