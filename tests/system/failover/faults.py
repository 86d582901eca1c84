"""The ways to lose the primary, and the pauses that they cause."""

import time
from contextlib import ExitStack, closing
from functools import partial
from itertools import takewhile

from support import background, wait_for
from support.patroni import url_of
from support.postgres import sql

from ..api import SERVERS
from ..faults import trap
from ..history import read, record
from ..scenario import export
from ..workload import flag, name
from .probes import INTERVAL_S, QUEUE, Probe


# Each fault returns the function that ends it.
def freeze(node):
    node.machine.freeze()
    return node.machine.thaw


def kill(node):
    node.machine.kill()
    return node.start


def switchover(node):
    return background(node.cluster.switch_over).result


# The freeze comes while the primary is still the first host in the URL.
FAILOVERS = freeze, kill, switchover


def inject_all(cluster):
    sql(cluster.postgres.url("postgres"), "CREATE TABLE public.probes AS SELECT 0 AS number")
    cluster.cli("queues", "set", flag(QUEUE), "--max-attempts=1")
    for fault in FAILOVERS:
        if fault is not FAILOVERS[0]:
            wait_for_workflows(cluster)
        with ExitStack() as stack:
            probes = {at: stack.enter_context(closing(Probe(cluster, at, fault.__name__))) for at in SERVERS}
            inject(cluster, fault, probes)
    record(cluster.folder, "probes-stored", items=[[job["key"], job["id"]] for job in export(cluster, QUEUE)])


def inject(cluster, fault, probes):
    database, kind = cluster.postgres, fault.__name__
    old = database.primary()
    timeline = old.timeline()
    wait_for_writes(probes)
    _, work = wait_for("work in flight", lambda: trap(cluster, "library", 0))
    record(cluster.folder, "fault", kind=kind, role="primary", victim=old.name, at_ms=time.time() * 1000, **work)

    struck = time.monotonic()
    end_fault = fault(old)
    record(cluster.folder, "outage", **work)
    cluster.release_caught()
    new = wait_for("a commit on another node", lambda: successor(database, old), INTERVAL_S)
    database_s = time.monotonic() - struck

    def timed(wait):
        wait()
        return time.monotonic() - struck

    # Everything with database connections has to move while the old primary is still away.
    waits = {worker: partial(wait_for_result, cluster, worker) for worker in cluster.named("library")}
    waits["outbox"] = partial(wait_for_delivery, new, kind)
    waits["a new process"] = partial(add_by_command, cluster, kind)
    waiting = {who: background(partial(timed, wait)) for who, wait in waits.items()}
    resumed = {who: future.result() for who, future in waiting.items()}
    wait_for_writes(probes)

    returned = time.monotonic()
    end_fault()
    database.wait_until_whole()
    wait_for_writes(probes)
    record(
        cluster.folder,
        "failover",
        kind=kind,
        hosts=[database.nodes.index(node) for node in (old, database.primary())],
        timelines=[timeline, database.primary().timeline()],
        database_s=database_s,
        resumed=resumed,
        pauses={server: probe.longest_pause(struck, returned) for server, probe in probes.items()},
        rejoining=max(probe.longest_pause(returned, time.monotonic()) for probe in probes.values()),
    )


def successor(database, old):
    """The other node that commits a write, if any. No client could resume sooner."""
    write = "INSERT INTO public.probes VALUES (1) RETURNING number"
    return next((node for node in database.nodes if node is not old and node.ask_if_primary(write)), None)


def wait_for_workflows(cluster):
    """Lets those end that met the last failover, because their deadline does not allow for several."""

    def have_ended():
        events = read(cluster.folder / "history.jsonl")
        since = takewhile(lambda event: event["event"] != "fault", reversed(events))
        return {event["actor"] for event in since if event["event"] == "flow-done"} == set(cluster.named("planner"))

    wait_for("a workflow of each planner to end", have_ended, 1)


def wait_for_writes(probes):
    now = time.monotonic()
    for server, probe in probes.items():
        wait_for(f"writes through {server}", partial(probe.has_written_since, now))


def wait_for_result(cluster, worker):
    def results():
        lines = read(cluster.logs[worker].with_suffix(".out"))
        return sum(line.get("outcome") in ("succeeded", "failed", "retried") for line in lines)

    before = results()
    wait_for(f"{worker} to settle a job", lambda: results() > before, 0.2)


def wait_for_delivery(primary, kind):
    shop, queue = url_of([primary], "shop"), name(QUEUE)
    row = f"""'{queue}', '{queue}', '{{}}', '{{"key": "{kind}-outbox"}}'"""
    sql(shop, f"INSERT INTO acta_outbox (namespace, name, payload, options) VALUES ({row})")
    wait_for("a relay to deliver", lambda: not sql(shop, f"SELECT 1 FROM acta_outbox WHERE namespace = '{queue}'"), 0.5)


def add_by_command(cluster, kind):
    """A new process tries the hosts in the order of the URL."""
    key = f"{kind}-command"
    job = cluster.cli("buildout", "add", flag(QUEUE), f"--key={key}", "--payload={}").stdout.strip()
    record(cluster.folder, "probed", key=key, id=job)


def report(folder):
    """The lines of a table, with a column for each failover that was completed."""
    columns = {
        event["kind"]: {
            "first commit on the new primary": event["database_s"],
            **{f"writes paused through {server}": seconds for server, seconds in event["pauses"].items()},
            **{f"first result of {who}": seconds for who, seconds in event["resumed"].items()},
            "longest pause as the node rejoined": event["rejoining"],
        }
        for event in read(folder / "history.jsonl")
        if event["event"] == "failover"
    }
    if columns:
        yield f"{'seconds':36}" + "".join(f"{kind:>12}" for kind in columns)
        for row in next(iter(columns.values())):
            yield f"{row:36}" + "".join(f"{column[row]:12.1f}" for column in columns.values())
