"""For each of the crowd's checks, a change to the evidence that it must report."""

from ..history import Evidence
from . import checks


def leave_a_job_unchanged(run: Evidence) -> None:
    run.all("bulk")[0]["answer"]["changed"] -= 1


def refuse_an_add(run: Evidence) -> None:
    _, ended = checks.bulk_period(run)
    run.events.insert(ended, {"event": "add-failed", "path": "/queues/plain/mixed/items", "status": 503})


def repeat_a_run(run: Evidence) -> None:
    start = run.all("start")[0]
    run.events.append(start | {"fence": start["fence"] + 1})


CORRUPTIONS = {
    leave_a_job_unchanged: checks.each_action_changes_all_its_jobs,
    refuse_an_add: checks.no_add_fails,
    repeat_a_run: checks.no_healthy_job_runs_twice,
}
