"""The guarantees of attachments. Files are compared as SHA-256 digests by name."""

from ..checks import check
from ..history import claim_of


def stored(run, job, fence=None):
    """The names and digests of a claim's results, or without a fence of the job's inputs."""
    files = run.files.get(job, [])
    return sorted((file["name"], file["downloaded"]) for file in files if file.get("fence") == fence)


def written(run):
    """The results that each claim's program wrote, in the form of `stored`."""
    return {claim_of(event): sorted(event["results"].items()) for event in run.all("processed")}


@check
def inputs_reach_the_robot_unchanged(run):
    sent = {event["id"]: event["inputs"] for event in run.all("sent")}
    # A worker that gives up a claim deletes its folders, so only an accepted claim is sure to have had them throughout.
    processed, accepted = {claim_of(event): event["inputs"] for event in run.all("processed")}, run.accepted()
    for claim in accepted:
        if claim[0] in run.files and processed.get(claim, "nothing") != sent.get(claim[0]):
            yield f"{claim} was sent {sent.get(claim[0])}, but read {processed.get(claim, 'nothing')}"


@check
def a_job_keeps_exactly_its_inputs(run):
    for event in run.all("sent"):
        if (found := stored(run, event["id"])) != sorted(event["inputs"].items()):
            yield f"{event['id']} was sent {event['inputs']}, but has {found}"


@check
def an_accepted_attempt_has_its_results(run):
    """This includes failed attempts, whose files stay when the job runs again."""
    results = written(run)
    for claim, ending in run.accepted().items():
        if claim[0] in run.files and stored(run, *claim) != results.get(claim):
            yield f"{claim} is {ending} and wrote {results.get(claim)}, but has {stored(run, *claim)}"


@check
def a_result_comes_from_its_claim(run):
    results = written(run)
    for job, files in run.files.items():
        for file in files:
            if "fence" in file and (file["name"], file["downloaded"]) not in results.get((job, file["fence"]), []):
                yield f"{job} has {file}, which that claim did not write"


@check
def a_stale_claim_adds_no_result(run):
    """Results are sent after the program ends. If a later claim had started by then, they have to be refused."""
    starts = run.positions("start")
    for (job, fence), end in run.positions("end").items():
        if stored(run, job, fence):
            for (other, later), start in starts.items():
                if other == job and later > fence and start < end:
                    yield f"{job} took a result from claim {fence} after claim {later} had started"


@check
def a_listed_digest_is_that_of_the_content(run):
    for job, files in run.files.items():
        for file in files:
            if file["sha256"] != file["downloaded"]:
                yield f"{job} lists another digest than that of its download: {file}"
