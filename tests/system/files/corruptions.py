"""Ways to falsify the evidence about attachments."""

from ..corruptions import caught_by
from ..history import claim_of
from . import checks
from .actors import digest

OTHER = digest(b"other content")


def success(run):
    return next(claim for claim, ending in run.accepted().items() if claim[0] in run.files and ending == "succeeded")


def file_of(run, job, fence=None):
    return next(file for file in run.files[job] if file.get("fence") == fence)


def inputs_read(run):
    job, fence = success(run)
    return run.all("processed", id=job, fence=fence)[0]["inputs"]


@caught_by(checks.inputs_reach_the_robot_unchanged)
def hand_over_other_bytes(run):
    inputs = inputs_read(run)
    inputs[min(inputs)] = OTHER


@caught_by(checks.inputs_reach_the_robot_unchanged)
def start_before_an_input_has_arrived(run):
    inputs_read(run).popitem()


@caught_by(checks.a_job_keeps_exactly_its_inputs)
def lose_an_input(run):
    job, _ = success(run)
    run.files[job].remove(file_of(run, job))


@caught_by(checks.a_job_keeps_exactly_its_inputs)
def store_a_repeated_upload_twice(run):
    job, _ = success(run)
    run.files[job].append(file_of(run, job))


@caught_by(checks.an_accepted_attempt_has_its_results)
def succeed_without_the_result(run):
    job, fence = success(run)
    run.files[job].remove(file_of(run, job, fence))


@caught_by(checks.an_accepted_attempt_has_its_results)
def keep_only_the_result_of_another_attempt(run):
    file_of(run, *success(run))["fence"] += 1


@caught_by(checks.a_result_comes_from_its_claim)
def store_part_of_a_result(run):
    file_of(run, *success(run)).update(sha256=OTHER, downloaded=OTHER)


@caught_by(checks.a_stale_claim_adds_no_result)
def accept_the_files_of_a_zombie(run):
    job, fence = claim_of(run.all("fault", kind="freeze", role="remote")[0])
    # On a slow machine, the worker may kill the program before that records its end.
    run.events.append({"event": "end", "id": job, "fence": fence})
    run.files[job].append({**file_of(run, job), "fence": fence})


@caught_by(checks.a_listed_digest_is_that_of_the_content)
def list_another_digest(run):
    file_of(run, *success(run))["sha256"] = OTHER
