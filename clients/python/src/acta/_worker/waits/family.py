"""Reads a claimed job's children and dependencies."""

from collections.abc import Iterator
from itertools import chain
from typing import Any

from ..._model.request import Listing
from ..._model.workflow import ChildCounts, JobResult, LinkStatus
from ..attempt import Attempt
from ..undecryptable import decrypt
from . import steps
from .history import SEEN_PREFIX
from .spawn_parts import in_callers_order


class Children:
    """The children that a wait has covered, all of which have finished.

    If any has not succeeded, the job fails with the code `child-failed`, unless the handler reads `counts` or calls
    `results`, and so decides for itself.
    """

    def __init__(self, attempt: Attempt, counts: ChildCounts, outcomes: str | None) -> None:
        self._attempt = attempt
        self._counts = counts
        # The name of the note that records how they had ended, unless all had succeeded.
        self._outcomes = outcomes

    @property
    def counts(self) -> ChildCounts:
        """Their number by status."""
        attempt, counts = self._attempt, self._counts
        # Note that the handler knows how these children have ended. A later run may skip the place, inside a step.
        if counts.succeeded < counts.total and counts.total > attempt.history.seen_children:
            attempt.history.seen_children = counts.total
            if (note := f"{SEEN_PREFIX}{counts.total}") not in steps.read(attempt):
                attempt.unsaved.notes[note] = True
        return counts

    def results(self, status: LinkStatus | None = None) -> Iterator[JobResult]:
        """List their outputs and failures in the order in which they were spawned, a page at a time."""
        return chain.from_iterable(self._pages(self.counts.total, status))

    def _pages(self, total: int, status: LinkStatus | None) -> Iterator[list[JobResult]]:
        if total:
            pages = related_pages(self._attempt, "children", first=total, outcomes=self._outcomes, status=status)
            yield from in_callers_order(steps.read(self._attempt), pages)

    def __repr__(self) -> str:
        return f"<Children of {self._attempt.id}: {self._counts}>"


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
