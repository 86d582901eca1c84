"""The guarantees of workflows."""

from collections import Counter
from collections.abc import Iterator
from itertools import pairwise

from ..checks import check
from ..history import Evidence, claim_of, grouped
from .timeline import NEVER, Timeline


@check
def every_workflow_ends(run: Evidence) -> Iterator[str]:
    timeline = Timeline(run)
    for job in run.flows.values():
        if "finishedAt" not in job:
            yield f"{job['key']} is still {job['status']}"
        elif timeline.first_end(job) == NEVER:
            yield f"{job['key']} is {job['status']}, without a result from a handler or a cause for a cancellation"


@check
def no_job_starts_before_its_dependencies_end(run: Evidence) -> Iterator[str]:
    timeline = Timeline(run)
    for position, start in timeline.all("flow-start"):
        job = run.flows[start["id"]]
        for dependency in timeline.dependencies(job):
            if position < timeline.end_for(dependency, start):
                yield f"{job['key']} started under fence {start['fence']} before {dependency['key']} ended"


@check
def only_an_always_job_runs_after_a_failure(run: Evidence) -> Iterator[str]:
    """A success is final, so this holds through any retry."""
    timeline = Timeline(run)
    for position, start in timeline.all("flow-start"):
        job = run.flows[start["id"]]
        for dependency in [] if job["payload"]["always"] else timeline.dependencies(job):
            if position < timeline.success(dependency):
                yield f"{job['key']} started under fence {start['fence']} without a success of {dependency['key']}"


@check
def a_waiting_job_holds_its_lane(run: Evidence) -> Iterator[str]:
    """Only within a workflow, because concurrent planners and parents have no order."""
    timeline = Timeline(run)
    first_start = {start["id"]: position for position, start in reversed(timeline.all("flow-start"))}
    members = (job for job in run.flows.values() if "lane" in job)
    for lane in grouped(members, lambda job: (job["name"], job.get("parent"), job["queue"], job["lane"])).values():
        for earlier, later in pairwise(sorted(lane, key=lambda job: job["key"])):
            if first_start.get(later["id"], NEVER) < timeline.first_end(earlier):
                yield f"{later['key']} started before {earlier['key']} ended"


@check
def a_parent_proceeds_only_after_its_children(run: Evidence) -> Iterator[str]:
    timeline = Timeline(run)
    for position, event in timeline.all("flow-proceed"):
        parent = run.flows[event["id"]]["key"]
        if sum(event["counts"].values()) != len(event["children"]) or event["counts"]["missing"]:
            yield f"{parent} has {len(event['children'])} children, but its counts were {event['counts']}"
        for child in map(run.flows.get, event["children"]):
            if position < timeline.end_for(child, event):
                yield f"{parent} proceeded under fence {event['fence']} before {child['key']} ended"


@check
def a_parent_is_woken_only_after_its_children(run: Evidence) -> Iterator[str]:
    timeline, starts = Timeline(run), run.positions("flow-start")
    for wait in run.all("flow-wait"):
        parent = run.flows[wait["id"]]
        entries = [(entry["event"], entry.get("fence")) for entry in parent["history"]]
        # The settle may have been refused, and a cancel ends a wait too.
        following = dict(pairwise([*entries, ("", None)])).get(("waited", wait["fence"]))
        if following is None or following[0] == "cancelled":
            continue
        for child in map(run.flows.get, wait["children"]):
            if starts.get((wait["id"], wait["fence"] + 1), NEVER) < timeline.end_for(child, wait):
                yield f"{parent['key']} was woken after fence {wait['fence']} before {child['key']} ended"


@check
def a_replayed_spawn_returns_the_same_ids(run: Evidence) -> Iterator[str]:
    for answers in grouped(run.all("flow-spawned"), lambda event: (event["id"], event["step"])).values():
        for first, replay in pairwise(answers):
            if first["ids"] != replay["ids"]:
                yield f"{first} was replayed as {replay}"


@check
def no_workflow_job_is_lost_or_doubled(run: Evidence) -> Iterator[str]:
    for key, count in Counter(job["key"] for job in run.flows.values()).items():
        if count > 1:
            yield f"{key} has {count} jobs"
    for event in run.all("flow-added") + run.all("flow-spawned"):
        for key, job_id in event["ids"].items():
            job = run.flows.get(job_id, {})
            if (job.get("key"), job.get("parent")) != (key, event.get("id")):
                yield f"{key} was acknowledged as {job_id}, but the ledger has {job}"


@check
def a_retry_reruns_failures_and_no_success(run: Evidence) -> Iterator[str]:
    """The first workflow of each planner is connected and has no cancel, so its retry must make all of it succeed."""
    timeline = Timeline(run)
    for job in run.flows.values():
        if job["name"].endswith("-0") and timeline.success(job) == NEVER:
            yield f"{job['key']} is {job['status']} after its retry"
    for settled in run.all("flow-settled", state="succeeded"):
        job = run.flows[settled["id"]]
        if claim_of(job) != claim_of(settled) or timeline.success(job) == NEVER:
            yield f"{job['key']} succeeded under fence {settled['fence']}, but is {job['status']} under {job['fence']}"
