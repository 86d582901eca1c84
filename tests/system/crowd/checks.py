"""What bulk actions must and must not do. These checks apply only to the crowded run."""

from collections.abc import Iterator

from ..history import Evidence, grouped
from ..workload import SHARING
from .scenario import ACTIONS


def bulk_period(run: Evidence) -> tuple[int, int]:
    """The positions in the history between which the actions ran."""
    kinds = [event["event"] for event in run.events]
    return kinds.index("bulk-began"), kinds.index("bulk-ended")


def each_action_changes_all_its_jobs(run: Evidence) -> Iterator[str]:
    for action in ACTIONS:
        [event] = run.all("bulk", action=action)
        if (event["answer"]["changed"], event["answer"]["refused"]) != (event["jobs"], 0):
            yield f"{action} of {event['jobs']} jobs answered {event['answer']}"


def no_add_fails(run: Evidence) -> Iterator[str]:
    """Not even one that a retry made up for. Afterwards the servers are restarted, so adds may fail then."""
    began, ended = bulk_period(run)
    # These queues are kept full on purpose.
    full = [(f"/queues/{queue}/items", 429) for queue in SHARING]
    for event in run.events[began:ended]:
        if event["event"] == "add-failed" and (event["path"], event["status"]) not in full:
            yield str(event)


def no_healthy_job_runs_twice(run: Evidence) -> Iterator[str]:
    """A retry is a new attempt, but a job that has lost its lease starts the same attempt again."""
    began, ended = bulk_period(run)
    starts = [(position, event) for position, event in enumerate(run.events) if event["event"] == "start"]
    for (job, attempt), runs in grouped(starts, lambda start: (start[1]["id"], start[1]["attempt"])).items():
        if len(runs) > 1 and runs[0][0] < ended and runs[-1][0] > began:
            yield f"attempt {attempt} of {job} ran {len(runs)} times: {run.jobs.get(job, {}).get('history')}"
