"""One run: set up, work under faults, let everything finish, and collect the evidence."""

import json
import os
import signal
import sys
from pathlib import Path

from support import tool, wait_for
from support.postgres import sql

from . import faults, workload
from .actors import STOP
from .api import SERVERS
from .bad import jobs as bad_jobs
from .files.actors import stored_files
from .history import Evidence, read, record
from .workload import CONTROLLED, CORRECTED, DRAINED, FLOWS, LIMITED, MIXED, PRUNED, QUEUES, SCANS, SHARING, flag, name


def run(cluster, seed, rounds, last_faults=None, prepare=None):
    cluster.create_databases()
    configure_queues(cluster)
    for server in SERVERS:
        cluster.add_server(server, "--jobdefs=server", "--robots=2")
    define_processes(cluster, seed)
    if prepare:
        prepare(cluster, seed)

    # The drain must not count the first item. It has to wait for the second, and so meets every fault.
    complete(cluster, add_and_claim(cluster, "before-the-drain"))
    anchor = add_and_claim(cluster, "anchor")
    status, drain = cluster.api.send(f"/queues/{DRAINED}/drains", {"processor": name(DRAINED), "robots": 3})
    assert status < 300, drain
    drain_path = f"/queues/{DRAINED}/drains/{drain['id']}"
    before = wait_for("the schedules", lambda: schedules(cluster))
    with cluster.working():
        after = work(cluster, faults.plan(seed, rounds), last_faults, anchor, drain_path)
    return collect(cluster, schedules=[before, after], drain=cluster.api.call(drain_path))


def work(cluster, plan, last_faults, anchor, drain_path):
    """Returns the last status of the schedules, once everything has finished."""
    cluster.start(*cluster.commands)

    for number, fault in enumerate(plan):
        bad_jobs.add_before_fault(cluster, number)
        faults.inject(cluster, *fault)
    if last_faults:
        last_faults(cluster)

    after = stop_schedules(cluster)
    (cluster.folder / STOP).touch()
    cluster.join(*cluster.named("producer", "sender", "application", "repeater", "corrector", "controller", "planner"))
    cluster.join(*cluster.named("spender", "enqueuer"))
    add_last_items(cluster)
    complete(cluster, anchor)
    try:
        wait_for("an empty outbox", lambda: not outbox_rows(cluster))
        wait_for("the drain to end", lambda: cluster.api.call(drain_path)["state"] != "running", 0.2)
        wait_until_idle(cluster)
        wait_for("pruning", lambda: not cluster.api.call(f"/queues/{PRUNED}")["states"].get("succeeded"), 0.2)
    except TimeoutError as error:
        # The checks say what is left.
        record(cluster.folder, "error", what=str(error))
    return after


def configure_queues(cluster):
    for queue in (*QUEUES, PRUNED, CORRECTED, CONTROLLED, *FLOWS, *SHARING):
        # A slow machine loses leases even without faults, which must not end a job.
        cluster.cli("queues", "set", flag(queue), "--backoff=50ms", "--max-lost-leases=100")
    cluster.cli("queues", "set", flag(PRUNED), "--success-retention=0s")
    # A remote worker with one queue's rights cannot register its jobdef's policy.
    cluster.cli("queues", "set", flag(SCANS), f"--lease={workload.LEASE_S}s", f"--max-attempts={workload.MAX_ATTEMPTS}")
    cluster.cli("queues", "set", flag(CORRECTED), "--unique-keys=true")
    controls = f"--timeout={workload.TIMEOUT_S}s", "--on-lane-failure=hold", "--fair-by=/tenant", "--max-attempts=100"
    cluster.cli("queues", "set", flag(CONTROLLED), *controls)
    cluster.cli("limits", "set", "tenants", flag(CONTROLLED), "--by=/tenant", "--concurrency=3")
    for queue, slots in workload.CONCURRENCY.items():
        cluster.cli("limits", "set", "tenants", flag(queue), "--by=/tenant", f"--concurrency={slots}")
    for queue, (rate, burst) in workload.RATES.items():
        cluster.cli("limits", "set", "rate", flag(queue), f"--rate={rate}/1s", f"--burst={burst}")
    for queue in SHARING:
        cluster.cli("queues", "set", flag(queue), "--max-backlog=3", "--on-failure=*")
    windows = [f"--window={units}/{seconds}s" for seconds, units in workload.SHARED_WINDOWS.items()]
    shared = f"--share-with={SHARING[1]}", f"--concurrency={workload.SHARED_SLOTS}", *windows
    cluster.cli("limits", "set", "api", flag(SHARING[0]), *shared)
    for role, jobdef in (*workload.jobdefs(), *bad_jobs.jobdefs()):
        (cluster.folder / role).mkdir(exist_ok=True)
        (cluster.folder / role / f"{jobdef['name']}.json").write_text(json.dumps(jobdef))


def define_processes(cluster, seed):
    def orchestrator(process, *arguments):
        cluster.commands[process] = [cluster.binary, *arguments]

    def actor(role, queue, *rights, module="actors", also=()):
        process = f"{role}-{name(queue)}"
        grants = [*(f"{right}={queue}" for right in rights), *also]
        access = cluster.token(process, *(f"--grant={grant}" for grant in grants)) if grants else cluster.shop
        cluster.commands[process] = [sys.executable, "-m", f"system.{module}", role, process, seed, queue, access]

    for server in SERVERS:
        process = server.replace("server", "remote")
        (cluster.folder / f"{process}.token").write_text(cluster.token(process, f"--grant=consume={SCANS}"))
        access = f"--server={cluster.servers[server].url}", f"--token-file={process}.token"
        worker = cluster.binary, "worker", *access, flag(SCANS), "--jobdefs=remote", "--robots=2", "--json"
        cluster.commands[process] = ["env", "-u", "DATABASE_URL", "-u", "TS_QUEUE_PROVIDER", *worker]
    for queue in MIXED, LIMITED:
        orchestrator(f"library-{name(queue)}", "worker", flag(queue), "--jobdefs=library", "--robots=3", "--json")
        actor("http", queue, "consume")
    for relay in "relay-1", "relay-2":
        orchestrator(relay, "outbox", "relay", f"--source={cluster.shop}", f"--hold={faults.RELAY_HOLD_S}s")
    for queue in workload.FED:
        actor("producer", queue, "add", "read")
    actor("sender", SCANS, "add", "read", module="files.actors")
    actor("client", MIXED, module="clients")
    if os.environ.get("ACTA_TEST_CLIENT") == "typescript":
        cluster.commands[f"client-{name(MIXED)}"][:3] = tool("node"), Path(__file__).with_name("client.mjs")
    actor("enqueuer", MIXED, "read", module="clients")
    actor("application", MIXED)
    actor("repeater", PRUNED, "add", "consume", "read")
    actor("corrector", CORRECTED, "operate")
    actor("controller", CONTROLLED, "operate", module="controller")
    for queue in SHARING:
        actor("spender", queue, "add", module="quota.actors", also=[f"consume={other}" for other in SHARING])
    for queue in FLOWS:
        actor("planner", queue, module="flows.actors", also=[f"operate={other}" for other in FLOWS])
        actor("flow", queue, "consume", module="flows.actors", also=[f"add={other}" for other in FLOWS])


def add_and_claim(cluster, key):
    job = cluster.cli("buildout", "add", flag(DRAINED), f"--key={key}", "--payload={}").stdout.strip()
    record(cluster.folder, "added", actor="test", items=[{"id": job, "key": key, "payload": {}}])
    claim = ("buildout", "claim", flag(DRAINED), "--robot=test", "--lease=1h")
    wait_for("the rate limit", lambda: cluster.cli(*claim, check=False).returncode == 0)
    record(cluster.folder, "start", id=job, fence=1, attempt=1, input={})
    return job


def complete(cluster, job):
    record(cluster.folder, "end", id=job, fence=1, outcome="succeeded")
    cluster.cli("buildout", "complete", job, "--fence=1", f'--output="{job} 1"')


def add_last_items(cluster):
    """A backlog that only the rate limit holds up, which the drain must not mistake for its end."""
    items = [{"key": f"last-{number}", "payload": {"script": "0 succeeded succeeded"}} for number in range(30)]
    cluster.api.call(f"/queues/{DRAINED}/items", {"items": items}, "last")
    record(cluster.folder, "added", actor="test", items=items)


def schedules(cluster):
    found = {schedule["name"]: schedule for schedule in cluster.api.call("/schedules")["items"]}
    return found if found.keys() == workload.SCHEDULES.keys() else None


def stop_schedules(cluster):
    """Returns their last status. A rolling restart stops them, since a tick under way could outlive a pause."""
    last = schedules(cluster)
    # A schedule moves on only after it has enqueued its previous tick.
    wait_for("another tick", lambda: all(now["next"] > last[job]["next"] for job, now in schedules(cluster).items()))
    for server in SERVERS:
        cluster.stop(server, how=signal.SIGTERM)
        cluster.servers[server].arguments.append("--no-scheduler")
        cluster.start(server)
    return last


def outbox_rows(cluster):
    return int(sql(cluster.shop, "SELECT count(*) FROM acta_outbox")[0])


def wait_until_idle(cluster):
    """The deadline applies to each step of progress, so a slow machine may take as long as it needs."""

    def unfinished():
        return sum(map(cluster.api.unfinished, (*QUEUES, *FLOWS)))

    # The queues are read one after the other, so a single pass could miss a new child.
    while left := unfinished() or unfinished():
        wait_for(f"one of the last {left} jobs to finish", lambda: unfinished() < left, 0.2)


def export(cluster, queue):
    return list(map(json.loads, cluster.cli("jobs", "export", flag(queue), "--format=jsonl").stdout.splitlines()))


def reports(cluster, queue):
    # A claim delivers the failures that maintenance has not reached yet.
    cluster.cli("buildout", "claim", flag(f"{queue}.on-failure"), "--robot=test")
    return export(cluster, f"{queue}.on-failure")


def with_history(cluster, queue):
    for job in export(cluster, queue):
        if job.get("name") != workload.BULK:
            yield job | {"queue": queue, "history": cluster.api.call(f"/jobs/{job['id']}/history")["items"]}


def collect(cluster, **facts):
    cluster.stop(*cluster.named("library", "remote", "relay", "client"), how=signal.SIGTERM)
    cluster.stop(*cluster.named("http", "flow"))
    jobs = {job["id"]: job for queue in QUEUES for job in with_history(cluster, queue)}
    bad = {job: jobs.pop(job) for job in list(jobs) if jobs[job].get("name") in bad_jobs.KINDS}
    corrected, failures = list(with_history(cluster, CORRECTED)), cluster.api.call(f"/failures?queue={CORRECTED}")
    controlled = list(with_history(cluster, CONTROLLED))
    flows = {job["id"]: job for queue in FLOWS for job in with_history(cluster, queue)}
    files = {job["id"]: stored_files(cluster.api, job["id"]) for job in jobs.values() if job["queue"] == SCANS}
    cluster.stop(*SERVERS, how=signal.SIGTERM)
    events = read(cluster.folder / "history.jsonl")
    # These workers print the ledger's answers to their settles. No check depends on their position.
    for role in "library", "remote":
        for log in cluster.folder.glob(f"logs/{role}-*.out"):
            events += [line | {"event": "settled", "role": role} for line in read(log) if line.get("event") == "ended"]
    doctor = cluster.cli("doctor", "--json", check=False)
    return Evidence(
        events=[event for event in events if event.get("id") not in bad],
        jobs=jobs,
        bad=list(bad.values()),
        children=bad_jobs.children(cluster.folder),
        unpruned=[job["key"] for job in export(cluster, PRUNED)],
        corrected=corrected,
        failures=failures,
        controlled=controlled,
        flows=flows,
        sharing=[job for queue in SHARING for job in export(cluster, queue)],
        reports=[job for queue in SHARING for job in reports(cluster, queue)],
        files=files,
        orders=sql(cluster.shop, "SELECT name FROM orders"),
        outbox_rows=outbox_rows(cluster),
        doctor={"code": doctor.returncode, "findings": doctor.stdout},
        **facts,
    )
