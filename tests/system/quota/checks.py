"""The guarantees of a shared limit and of failure queues."""

from collections import Counter

from ..checks import check
from ..history import claim_of, millis
from ..workload import SHARED_SLOTS, SHARED_WINDOWS


@check
def shared_windows_hold(run):
    starts = {claim_of(start): (millis(start["claimedAt"]), start["cost"]) for start in run.all("spent") + run.sharing}
    for seconds, allowed in SHARED_WINDOWS.items():
        for claim, (end, _) in starts.items():
            used = sum(cost for at, cost in starts.values() if end - seconds * 1000 < at <= end)
            if used > allowed:
                yield f"{claim} brought the units within {seconds} s to {used}"


@check
def shared_slots_hold(run):
    for job in run.sharing:
        running = [other["id"] for other in run.sharing if other["claimedAt"] <= job["claimedAt"] < other["finishedAt"]]
        if len(running) > SHARED_SLOTS:
            yield f"{running} ran at once"


@check
def each_final_failure_is_reported_once(run):
    failed = Counter(job["id"] for job in run.sharing if job["payload"]["fails"])
    reported = Counter(job["failure"]["id"] for job in run.reports)
    if not failed or failed != reported:
        yield f"unreported: {failed - reported}; reported too often: {reported - failed}"
