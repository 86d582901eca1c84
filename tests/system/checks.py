"""The guarantees. Each check takes a run's `Evidence` and yields its violations.

Execution is at least once: a handler that has lost its lease may start or end at any later time. A start therefore
proves only that its claim came earlier, and only an accepted result proves that a handler held its job throughout.
"""

from collections import Counter
from itertools import pairwise

from .faults import FAULTS, WORKERS
from .history import claim_of, grouped, millis
from .workload import CONCURRENCY, DRAINED, MAX_ATTEMPTS, RATES, SCHEDULES, TICKS, corrected, is_kept

CHECKS = []


def check(function):
    CHECKS.append(function)
    return function


@check
def no_job_is_lost(run):
    jobs = {job.get("key"): {"priority": 50, **job} for job in run.jobs.values()}
    for item in run.promised():
        if not item.items() <= jobs.get(item["key"], {}).items():
            yield f"{item} was acknowledged, but the ledger has {jobs.get(item['key'])}"
    for start in run.all("start"):
        if start["input"] != run.jobs.get(start["id"], {}).get("payload"):
            yield f"the ledger has no job with the input of {start}"


@check
def no_job_is_doubled_or_invented(run):
    promised = {item["key"] for item in run.promised()}
    for key, count in Counter(job.get("key") for job in run.jobs.values() if job["queue"] != TICKS).items():
        if key not in promised:
            yield f"{key} has a job, but was rolled back or never added"
        if count > 1:
            yield f"{key} has {count} jobs"


@check
def no_result_is_lost(run):
    accepted = run.accepted()
    for settled in run.all("settled"):
        stored = accepted.get(claim_of(settled))
        if settled["outcome"] in ("succeeded", "failed", "retried") and settled["outcome"] != stored:
            yield f"{settled} was acknowledged, but the ledger has {stored}"


def spared_attempts(job, fence):
    """The earlier claims that Acta's own workers have lost. Those of the scripts on the HTTP API use attempts."""
    losses = (entry for entry in job["history"] if entry["event"] == "lease-lost" and entry["fence"] < fence)
    return sum("http-" not in entry["actor"] for entry in losses)


@check
def results_come_from_their_handlers(run):
    attempts = {claim_of(start): start["attempt"] for start in run.all("start")}
    outcomes = {claim_of(end): end["outcome"] for end in run.all("end")}
    for claim, ending in run.accepted().items():
        job, outcome = run.jobs[claim[0]], outcomes.get(claim)
        counted = attempts.get(claim, 0) - spared_attempts(job, claim[1])
        after_failure = "retried" if counted < MAX_ATTEMPTS else "failed"
        if ending != {"succeeded": "succeeded", "business": "failed", "system": after_failure}.get(outcome):
            yield f"{claim} is {ending}, but attempt {attempts.get(claim)} reported {outcome}"
        elif ending == "succeeded" and job.get("output") != f"{claim[0]} {claim[1]}":
            yield f"{claim} has the output {job.get('output')}"
        elif ending == "failed" and job["exception"]["kind"] != outcome:
            yield f"{claim} reported {outcome}, but has {job['exception']}"


@check
def no_fence_is_issued_twice(run):
    requests = {(claim_of(item), event["key"]) for event in run.all("claimed") for item in event["items"]}
    holders = Counter(claim for claim, _ in requests)
    holders.update(claim_of(start) for start in run.all("start") if start.get("role") != "http")
    for claim, count in holders.items():
        if count > 1:
            yield f"{claim} was handed out {count} times"


@check
def a_final_result_is_final(run):
    finals = {claim for claim, ending in run.accepted().items() if ending != "retried"}
    finals |= {claim_of(event) for event in run.all("settled") if event["outcome"] in ("succeeded", "failed")}
    claimed = [item for event in run.all("claimed") for item in event["items"]]
    claims = {*finals, *map(claim_of, [*claimed, *run.all("start"), *run.jobs.values()])}
    last_fence = dict(sorted(claims))
    for job, fence in finals:
        if last_fence[job] > fence:
            yield f"{job} ended under fence {fence}, but was claimed under {last_fence[job]}"


def failures_after_sigterm(run):
    """The claims that were given back because their handler failed in a process that was told to stop."""
    processes = tuple(f"~{event['pid']}" for event in run.all("terminated"))
    failed = set(map(claim_of, run.all("end", outcome="system")))
    return failed & {
        (job["id"], entry["fence"])
        for job in run.jobs.values()
        for entry in job["history"]
        if entry.get("ended") == "interrupted" and entry["actor"].endswith(processes)
    }


@check
def reruns_have_a_cause(run):
    endings, started, spared = run.endings(), run.positions("start"), failures_after_sigterm(run)
    for job in run.jobs.values():
        for fence in range(1, job.get("fence", 0)):
            claim = job["id"], fence
            # A robot gives back a job that it cannot start, and a server one whose client has gone.
            was_returned = claim not in started and endings[claim] in (["released"], ["snoozed"])
            if endings[claim] not in (["retried"], ["lease-lost"]) and not was_returned and claim not in spared:
                yield f"{claim} was followed by another claim after {endings[claim]}"


@check
def leases_last_as_promised(run):
    for event in run.all("claimed") + run.all("renewed"):
        for lease in event["items"]:
            for entry in run.jobs.get(lease["id"], {}).get("history", []):
                is_loss = entry["event"] == "lease-lost" and entry["fence"] == lease["fence"]
                if is_loss and millis(entry["at"]) < millis(lease["leaseExpiresAt"]):
                    yield f"{lease} was taken back at {entry['at']}"


@check
def an_outage_repeats_no_run(run):
    """The handler of each of these claims has ended while the database was away for longer than the lease."""
    endings = run.endings()
    for claim in map(claim_of, run.all("outage")):
        if "lease-lost" in endings[claim]:
            yield f"{claim} lost its lease in an outage"


@check
def a_repeated_claim_returns_the_same_items(run):
    for answers in grouped(run.all("claimed"), lambda event: event["key"]).values():
        for first, repeat in pairwise(answers):
            held = {claim_of(item) for item in first["items"] if millis(item["leaseExpiresAt"]) > repeat["at_ms"]}
            if held and not held <= set(map(claim_of, repeat["items"])) <= set(map(claim_of, first["items"])):
                yield f"{first} was repeated as {repeat}"


@check
def lanes_keep_their_order(run):
    jobs = {job.get("key"): job for job in run.jobs.values()}
    members = [jobs[item["key"]] for item in run.promised() if "lane" in item and item["key"] in jobs]
    first_start = {job: position for (job, _), position in reversed(run.positions("start").items())}
    ends, never = run.positions("end"), len(run.events)
    for lane in grouped(members, lambda job: job.get("lane")).values():
        for earlier, later in pairwise(lane):
            if first_start.get(later["id"], never) < ends.get(claim_of(earlier), never):
                yield f"{later['key']} started before the last run of {earlier['key']} ended"


@check
def concurrency_limits_hold(run):
    accepted = run.accepted()
    for queue, slots in CONCURRENCY.items():
        tenants, running = {job["id"]: job["payload"]["tenant"] for job in run.jobs_in(queue)}, set()
        for event in run.events:
            if event["event"] == "end":
                running.discard(claim_of(event))
            elif event["event"] == "start" and event["id"] in tenants and claim_of(event) in accepted:
                running.add(claim_of(event))
                peers = [claim for claim in running if tenants[claim[0]] == tenants[event["id"]]]
                if len(peers) > slots:
                    yield f"{peers} ran at once for one tenant of {queue}"


@check
def rate_limits_hold(run):
    """Uses the claims whose time is known: those over HTTP, and each job's last. Starts can bunch up after a delay."""
    for queue, (rate, burst) in RATES.items():
        items = run.jobs_in(queue) + [item for event in run.all("claimed", queue=queue) for item in event["items"]]
        times = {claim_of(item): millis(item["claimedAt"]) for item in items if "claimedAt" in item}
        interval_ms, paid_until = 1000 / rate, 0
        for claim in sorted(times, key=times.get):
            paid_until = max(paid_until, times[claim]) + interval_ms
            if paid_until - times[claim] > burst * interval_ms:
                yield f"{claim} exceeded the rate of {queue}"


@check
def every_tick_is_accounted_for(run):
    for name in SCHEDULES:
        before, after = (status[name] for status in run.schedules)
        due = range(millis(before["next"][0]), millis(after["next"][0]), 1000)
        ticks = Counter(millis(job["scheduledAt"]) for job in run.jobs_in(TICKS) if job["name"] == name)
        fired, skipped = sum(tick in due for tick in ticks), after["skipped"] - before["skipped"]
        if not due or fired + skipped != len(due):
            yield f"{name} had {len(due)} ticks, but {fired} jobs and {skipped} skipped"
        yield from (f"{name} has {count} jobs for the tick {tick}" for tick, count in ticks.items() if count > 1)
    for start in run.all("start", role="schedule"):
        if start["tick"] != run.jobs.get(start["id"], {}).get("scheduledAt"):
            yield f"{start} was not given its job's tick"


@check
def drain_totals_match_the_ledger(run):
    statuses = Counter(job["status"] for job in run.jobs_in(DRAINED) if job["key"] != "before-the-drain")
    facts = {
        "successful": statuses.pop("successful", 0),
        "businessExceptions": statuses.pop("business-exception", 0),
        "systemExceptions": statuses.pop("system-exception", 0),
        "remaining": statuses.total(),
    }
    if not facts.items() <= run.drain.items():
        yield f"the ledger has {facts}, but the drain reports {run.drain}"


@check
def pruning_takes_only_successes_and_leaves_their_keys(run):
    items = [item for event in run.all("repeated") for item in event["items"]]
    failed = {item["key"] for item in items if is_kept(item)}
    yield from (f"{key} was pruned although it failed" for key in failed - set(run.unpruned))
    yield from (f"{key} is still stored" for key in set(run.unpruned) - failed)
    for key, answers in grouped(items, lambda item: item["key"]).items():
        if len({answer["id"] for answer in answers}) > 1:
            yield f"{key} was added twice"


@check
def each_failure_is_corrected_or_handled_once(run):
    jobs, handled = grouped(run.corrected, lambda job: job["key"]), 0
    for item in {item["key"]: item for event in run.all("offered") for item in event["items"]}.values():
        handled += is_kept(item)
        expected = ("successful", corrected(item), [item["payload"]], False)
        if is_kept(item):
            expected = ("business-exception", item["payload"], [], True)
        found = [(job["status"], job["payload"], replaced_payloads(job), "handled" in job) for job in jobs[item["key"]]]
        if found != [expected]:
            yield f"{item['key']} should be {expected}, but the ledger has {found}"
    if run.failures != {"failed": 0, "retrying": 0, "handled": handled, "groups": []}:
        yield f"{handled} failures were handled and none is open, but the ledger counts {run.failures}"


def replaced_payloads(job):
    return [entry.get("previousPayload") for entry in job["history"] if entry["event"] == "restarted"]


@check
def no_lease_outlasts_its_timeout(run):
    histories = {job["id"]: job["history"] for job in run.controlled}
    for hung in run.all("hung"):
        endings = [entry for entry in histories[hung["id"]] if entry.get("fence") == hung["fence"]]
        if hung["result"].get("leaseExpiresAt", hung["timeoutAt"]) != hung["timeoutAt"]:
            yield f"{hung} was renewed past its timeout"
        if [(entry["event"], entry.get("exception", {}).get("code")) for entry in endings] != [("retried", "timeout")]:
            yield f"{hung} ended in {endings}"


@check
def a_held_lane_resumes_in_order_with_its_steps(run):
    for earlier, later in pairwise(run.with_role("hangs", "fails", "follows")):
        if earlier["status"] != "succeeded" or millis(later["claimedAt"]) < millis(earlier["finishedAt"]):
            yield f"{later['key']} did not wait for the success of {earlier['key']}"
    for job in run.with_role("fails"):
        if len(replaced_payloads(job)) > 1:
            yield f"{job['key']} lost its step in a restart"


@check
def the_last_debounced_payload_runs_last(run):
    jobs = run.with_role("debounced")
    batches = [job.get("output", {}).get("batch", -1) for job in jobs]
    if batches != sorted(set(batches)) or batches[-1] != run.all("controlled")[-1]["number"]:
        yield f"the debounced jobs ran with the batches {batches}"
    for earlier, later in pairwise(jobs):
        if millis(later["claimedAt"]) < millis(earlier["finishedAt"]):
            yield f"{later['key']} overlapped {earlier['key']}"


@check
def a_small_tenant_does_not_wait_for_a_large_one(run):
    """A job has only the time of its last claim, so the small tenant's counts only if that was its first."""
    large = grouped(run.with_role("large"), lambda job: job["payload"]["batch"])
    for small in run.with_role("small"):
        if small["fence"] == 1 and millis(small["claimedAt"]) > millis(
            large[small["payload"]["batch"]][2]["claimedAt"]
        ):
            yield f"{small['key']} waited for more than two jobs of the large tenant"


@check
def everything_finishes(run):
    accepted = run.accepted()
    for job in run.jobs.values():
        if "finishedAt" not in job or accepted.get(claim_of(job)) not in ("succeeded", "failed"):
            yield f"{job['id']} is {job['status']}, without a final result from a handler"
    if run.outbox_rows:
        yield f"the outbox still has {run.outbox_rows} rows"
    if run.drain["state"] != "finished":
        yield f"the drain did not finish: {run.drain}"


@check
def doctor_finds_nothing(run):
    if run.doctor["code"] or run.doctor["findings"]:
        yield str(run.doctor)


@check
def nothing_fails_unexpectedly(run):
    yield from (error["what"] for error in run.all("error"))
    for settled in run.all("settled", role="http"):
        if settled["outcome"] not in ("succeeded", "failed", "retried", "lease-lost"):
            yield str(settled)


@check
def every_fault_hits_work_in_flight(run):
    starts, ends, endings = run.positions("start"), run.positions("end"), run.endings()
    for kind, role in FAULTS:
        faults = run.all("fault", kind=kind, role=role)
        if not faults:
            yield f"there was no {kind} of the role {role}"
        for fault in faults if role in WORKERS else []:
            claim, never = claim_of(fault), len(run.events)
            if not starts.get(claim, never) < run.events.index(fault) < ends.get(claim, never):
                yield f"{fault} did not interrupt its job"
            if (kind == "kill" or role == "http") and endings[claim] != ["lease-lost"]:
                yield f"{fault} ended in {endings[claim]} instead of a lost lease"
