"""Ways to falsify the evidence of workflows. They use the first workflow of a planner, whose shape is fixed."""

from ..corruptions import caught_by
from ..history import Evidence, claim_of
from . import checks
from .timeline import Event, Job


def job_of(run: Evidence, part: str) -> Job:
    return next(job for job in run.flows.values() if job["key"] == f"planner-flows-0.{part}")


def events_of(run: Evidence, kind: str, part: str) -> list[Event]:
    return run.all(kind, id=job_of(run, part)["id"])


def move(run: Evidence, event: Event, before: Event) -> None:
    run.events.remove(event)
    run.events.insert(run.events.index(before), event)


def last_end(run: Evidence, part: str) -> Event:
    return run.events[run.positions("flow-end")[claim_of(job_of(run, part))]]


def last_run(run: Evidence, kind: str, part: str) -> Event:
    return max(events_of(run, kind, part), key=claim_of)


@caught_by(checks.every_workflow_ends)
def leave_a_parent_waiting(run: Evidence) -> None:
    parent = job_of(run, "parent")
    parent["status"] = "waiting"
    del parent["finishedAt"]


@caught_by(checks.every_workflow_ends)
def cancel_without_a_cause(run: Evidence) -> None:
    job_of(run, "first")["status"] = "cancelled"


@caught_by(checks.no_job_starts_before_its_dependencies_end)
def start_an_always_job_early(run: Evidence) -> None:
    move(run, events_of(run, "flow-start", "cleanup")[0], events_of(run, "flow-start", "flaky")[0])


@caught_by(checks.no_job_starts_before_its_dependencies_end)
def rerun_an_always_job_before_its_restarted_dependency(run: Evidence) -> None:
    move(run, last_run(run, "flow-start", "cleanup"), last_end(run, "flaky"))


@caught_by(checks.only_an_always_job_runs_after_a_failure)
def run_after_a_final_failure(run: Evidence) -> None:
    job_of(run, "flaky")["status"] = "failed"


@caught_by(checks.only_an_always_job_runs_after_a_failure)
def run_between_a_failure_and_its_retry(run: Evidence) -> None:
    move(run, events_of(run, "flow-start", "next")[0], run.all("flow-retry", workflow="planner-flows-0")[0])


@caught_by(checks.a_waiting_job_holds_its_lane)
def overtake_in_a_workflow_lane(run: Evidence) -> None:
    move(run, events_of(run, "flow-start", "flaky")[0], last_end(run, "first"))


@caught_by(checks.a_parent_proceeds_only_after_its_children)
def proceed_before_a_child_ends(run: Evidence) -> None:
    move(run, events_of(run, "flow-proceed", "child")[0], events_of(run, "flow-start", "grandchild")[0])


@caught_by(checks.a_parent_proceeds_only_after_its_children)
def proceed_before_a_restarted_child_ends(run: Evidence) -> None:
    move(run, last_run(run, "flow-proceed", "parent"), last_end(run, "child"))


@caught_by(checks.a_parent_proceeds_only_after_its_children)
def count_a_child_twice(run: Evidence) -> None:
    events_of(run, "flow-proceed", "parent")[0]["counts"]["succeeded"] += 1


@caught_by(checks.a_parent_is_woken_only_after_its_children)
def wake_a_parent_early(run: Evidence) -> None:
    # A quick child may have spared the parent its wait, so this adds one.
    parent = job_of(run, "parent")
    parent["history"].append({"event": "waited", "fence": parent["fence"]})
    claim = {"id": parent["id"], "fence": parent["fence"]}
    wait = {"event": "flow-wait", **claim, "children": [job_of(run, "child")["id"]]}
    position = run.events.index(last_end(run, "child"))
    run.events[position:position] = [wait, {"event": "flow-start", **claim, "fence": parent["fence"] + 1}]


@caught_by(checks.a_replayed_spawn_returns_the_same_ids)
def replay_a_spawn_with_new_ids(run: Evidence) -> None:
    replay = events_of(run, "flow-spawned", "parent")[-1]
    replay["ids"] = dict.fromkeys(replay["ids"], "another")


@caught_by(checks.no_workflow_job_is_lost_or_doubled)
def spawn_a_child_twice(run: Evidence) -> None:
    run.flows["duplicate"] = {**job_of(run, "child"), "id": "duplicate"}


@caught_by(checks.no_workflow_job_is_lost_or_doubled)
def lose_a_child(run: Evidence) -> None:
    del run.flows[job_of(run, "grandchild")["id"]]


@caught_by(checks.a_retry_reruns_failures_and_no_success)
def leave_a_dependent_out_of_a_retry(run: Evidence) -> None:
    job_of(run, "next")["status"] = "cancelled"


@caught_by(checks.a_retry_reruns_failures_and_no_success)
def rerun_a_success(run: Evidence) -> None:
    first = job_of(run, "first")
    run.events.append({"event": "flow-settled", "id": first["id"], "fence": first["fence"] - 1, "state": "succeeded"})
