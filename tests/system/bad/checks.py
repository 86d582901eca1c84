"""The guarantees about bad jobs."""

from ..checks import check
from .jobs import KINDS


@check
def a_bad_job_ends_with_its_true_cause(run):
    for key in {event["key"] for event in run.all("added-bad")} - {job["key"] for job in run.bad}:
        yield f"{key} was acknowledged, but is not in the ledger"
    for kind in KINDS.keys() - {job["name"] for job in run.bad}:
        yield f"there was no job that {kind}"
    for job in run.bad:
        if "finishedAt" not in job or job.get("exception", {}).get("code") != KINDS[job["name"]][1]:
            yield f"{job['key']}, which {job['name']}, is {job['status']} with {job.get('exception')}"


@check
def no_child_outlives_its_failed_job(run):
    if not run.children:
        yield "no job left a child behind"
    yield from (f"the process {pid} is still running" for pid, is_running in run.children.items() if is_running)
