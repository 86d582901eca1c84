"""Ways to falsify a real run's evidence, each with the check that has to notice."""

from . import checks
from .history import claim_of, grouped
from .workload import CONCURRENCY, DRAINED, LIMITED, RATES, TICKS

CORRUPTIONS = {}


def caught_by(check):
    def register(corruption):
        CORRUPTIONS[corruption] = check
        return corruption

    return register


def job_of(run, key):
    return next(job for job in run.jobs.values() if job.get("key") == key)


def duplicate(run, job, **changes):
    run.jobs["duplicate"] = {**job, "id": "duplicate", **changes}


def frozen_claim(run):
    """A claim over HTTP that is certain to have lost its lease."""
    fault = run.all("fault", kind="freeze", role="http")[0]
    return {"id": fault["id"], "fence": fault["fence"]}


def start_before(run, job, position):
    run.events.insert(position, run.events.pop(run.positions("start")[claim_of(job)]))


@caught_by(checks.no_job_is_lost)
def lose_an_added_job(run):
    items = run.all("added")[-1]["items"]
    items.append({**items[0], "key": "lost"})


@caught_by(checks.no_job_is_lost)
def lose_a_committed_outbox_row(run):
    run.orders.append(run.all("staged", end="ROLLBACK")[0]["items"][0]["key"])


@caught_by(checks.no_job_is_lost)
def hand_over_another_payload(run):
    run.all("start")[-1]["input"] = "another"


@caught_by(checks.no_job_is_doubled_or_invented)
def deliver_a_row_twice(run):
    duplicate(run, job_of(run, run.orders[0]))


@caught_by(checks.no_job_is_doubled_or_invented)
def deliver_a_rolled_back_row(run):
    duplicate(run, job_of(run, run.orders[0]), key=run.all("staged", end="ROLLBACK")[0]["items"][0]["key"])


@caught_by(checks.no_result_is_lost)
def forget_a_success(run):
    run.jobs[run.all("settled", outcome="succeeded")[0]["id"]]["status"] = "ready"


@caught_by(checks.results_come_from_their_handlers)
def store_a_failure_as_a_success(run):
    run.all("end", outcome="succeeded")[0]["outcome"] = "system"


@caught_by(checks.results_come_from_their_handlers)
def store_another_output(run):
    job_of(run, "anchor")["output"] = "another"


@caught_by(checks.no_fence_is_issued_twice)
def give_two_workers_one_fence(run):
    run.events.append({**run.all("start", role="http")[0], "role": "library"})


@caught_by(checks.a_final_result_is_final)
def accept_the_result_of_a_zombie(run):
    run.events.append({"event": "settled", "outcome": "succeeded", **frozen_claim(run)})


@caught_by(checks.a_final_result_is_final)
def run_a_finished_job(run):
    start = run.all("start")[-1]
    run.events.append({**start, "fence": run.jobs[start["id"]]["fence"] + 1})


@caught_by(checks.reruns_have_a_cause)
def rerun_without_a_lost_lease(run):
    run.jobs[frozen_claim(run)["id"]]["history"].clear()


@caught_by(checks.leases_last_as_promised)
def take_a_lease_back_early(run):
    job = run.jobs[frozen_claim(run)["id"]]
    for entry in job["history"]:
        entry["at"] = job["createdAt"]


@caught_by(checks.an_outage_repeats_no_run)
def lose_a_lease_in_an_outage(run):
    run.events.append({"event": "outage", **frozen_claim(run)})


@caught_by(checks.a_repeated_claim_returns_the_same_items)
def strand_repeated_claims(run):
    run.events += [{**event, "items": []} for event in run.all("claimed")]


@caught_by(checks.lanes_keep_their_order)
def overlap_in_a_lane(run):
    lanes = grouped((item for item in run.promised() if "lane" in item), lambda item: item["lane"])
    first, second = (job_of(run, item["key"]) for item in max(lanes.values(), key=len)[:2])
    start_before(run, second, run.positions("end")[claim_of(first)])


@caught_by(checks.concurrency_limits_hold)
def run_one_job_too_many(run):
    tenants = grouped(run.jobs_in(LIMITED), lambda job: job["payload"]["tenant"])
    for job in max(tenants.values(), key=len)[: CONCURRENCY[LIMITED] + 1]:
        start_before(run, job, 0)


@caught_by(checks.rate_limits_hold)
def exceed_the_burst_by_one(run):
    first, *others = run.jobs_in(DRAINED)
    for job in others[: RATES[DRAINED][1]]:
        job["claimedAt"] = first["claimedAt"]


@caught_by(checks.every_tick_is_accounted_for)
def skip_a_tick_silently(run):
    run.schedules[1]["slow"]["skipped"] -= 1


@caught_by(checks.every_tick_is_accounted_for)
def fire_a_tick_twice(run):
    duplicate(run, run.jobs_in(TICKS)[0])


@caught_by(checks.every_tick_is_accounted_for)
def withhold_the_tick_time(run):
    run.all("start", role="schedule")[0]["tick"] = None


@caught_by(checks.drain_totals_match_the_ledger)
def hide_an_exception_from_the_drain(run):
    job_of(run, "anchor")["status"] = "system-exception"


@caught_by(checks.everything_finishes)
def strand_a_job(run):
    job_of(run, run.orders[-1]).update(status="blocked", history=[])


@caught_by(checks.pruning_takes_only_successes_and_leaves_their_keys)
def prune_a_failure(run):
    run.unpruned.pop()


@caught_by(checks.pruning_takes_only_successes_and_leaves_their_keys)
def keep_a_success(run):
    run.unpruned.append("succeeded")


@caught_by(checks.pruning_takes_only_successes_and_leaves_their_keys)
def prune_a_key_with_its_job(run):
    run.all("repeated")[-1]["items"][0]["id"] = "another"


@caught_by(checks.each_failure_is_corrected_or_handled_once)
def correct_by_a_copy(run):
    run.corrected.append(run.corrected[0])


@caught_by(checks.each_failure_is_corrected_or_handled_once)
def restart_a_corrected_job_again(run):
    next(job for job in run.corrected if "handled" not in job)["history"].append({"event": "restarted"})


@caught_by(checks.each_failure_is_corrected_or_handled_once)
def miscount_handled_failures(run):
    run.failures["handled"] += 1


@caught_by(checks.no_lease_outlasts_its_timeout)
def renew_past_the_timeout(run):
    run.all("hung")[0]["result"]["leaseExpiresAt"] = "2100-01-01T00:00:00Z"


@caught_by(checks.a_held_lane_resumes_in_order_with_its_steps)
def pass_a_failed_head(run):
    run.with_role("follows")[0]["claimedAt"] = run.with_role("fails")[0]["createdAt"]


@caught_by(checks.a_held_lane_resumes_in_order_with_its_steps)
def forget_a_step(run):
    run.with_role("fails")[0]["history"] += [{"event": "restarted"}] * 2


@caught_by(checks.the_last_debounced_payload_runs_last)
def lose_the_last_payload(run):
    run.with_role("debounced")[-1]["output"]["batch"] -= 1


@caught_by(checks.a_small_tenant_does_not_wait_for_a_large_one)
def serve_the_large_tenant_first(run):
    run.with_role("small")[0].update(fence=1, claimedAt="2100-01-01T00:00:00Z")


@caught_by(checks.everything_finishes)
def strand_an_outbox_row(run):
    run.outbox_rows = 1


@caught_by(checks.everything_finishes)
def fail_the_drain(run):
    run.drain["state"] = "failed"


@caught_by(checks.doctor_finds_nothing)
def fail_the_doctor(run):
    run.doctor["code"] += 1


@caught_by(checks.nothing_fails_unexpectedly)
def refuse_a_valid_settle(run):
    run.all("settled", role="http")[0]["outcome"] = "refused"


@caught_by(checks.every_fault_hits_work_in_flight)
def crash_before_any_work(run):
    run.events.sort(key=lambda event: event.get("kind") != "crash")


@caught_by(checks.every_fault_hits_work_in_flight)
def leave_out_a_fault(run):
    run.events = [event for event in run.events if event.get("role") != "relay"]
