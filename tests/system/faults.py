"""The fault plan, and how each fault finds a victim with work in flight."""

import os
import random
import signal
import time

from support import wait_for
from support.postgres import sql

from .history import read, record
from .workload import LEASE_S

WORKERS = "http", "library", "server", "remote", "client"
FAULTS = [
    *(("kill", role) for role in (*WORKERS, "relay", "producer", "sender", "enqueuer", "flow", "spender")),
    *(("freeze", role) for role in (*WORKERS, "relay")),
    ("crash", "library"),
    ("disconnect", "remote"),
    *(("kill-server", role) for role in ("client", "enqueuer")),
    ("freeze-server", "client"),
]
RELAY_HOLD_S = 1
DRAIN_TAKEOVER_S = 5


def plan(seed, rounds):
    """Each round has every fault once: its kind, the victim's role, and a delay in seconds."""
    rng = random.Random(f"{seed} faults")
    return [(*fault, rng.uniform(0, 0.4)) for _ in range(rounds) for fault in rng.sample(FAULTS, len(FAULTS))]


def inject(cluster, kind, role, delay_s):
    find = find_relay if role == "relay" else trap
    victim, work = wait_for(f"work in flight in the role {role}", lambda: find(cluster, role, delay_s))
    record(cluster.folder, "fault", kind=kind, role=role, victim=victim, at_ms=time.time() * 1000, **work)
    strikes = {"kill": kill, "freeze": freeze, "crash": crash, "disconnect": disconnect}
    strikes |= {"kill-server": kill_server, "freeze-server": freeze_server}
    strikes[kind](cluster, victim, work)
    cluster.release_caught()


def trap(cluster, role, delay_s):
    """Makes one handler or producer wait in mid-work. A worker's other jobs go on, so the fault hits them anywhere."""
    cluster.release_caught()
    (cluster.folder / f"trap-{role}").touch()
    [caught] = wait_for(f"the role {role} to get work", lambda: list(cluster.folder.glob("caught/*")))
    pid, job, fence = caught.name.split()
    time.sleep(delay_s)
    victim, work = cluster.name_of(pid), {"id": job, "fence": int(fence)}
    # The trap may have caught a zombie of an earlier fault.
    return victim and (role in ("producer", "sender", "enqueuer") or is_held(cluster, work)) and (victim, work)


def find_relay(cluster, _role, delay_s):
    """The relay that holds the outbox, at a moment when that has rows."""
    time.sleep(delay_s)
    query = "SELECT relay || ':' || message FROM acta_outbox_source, acta_outbox WHERE relay IS NOT NULL"
    _, pid, _, row = wait_for("a row in the outbox", lambda: sql(cluster.shop, query), 0.01)[0].split(":")
    victim = cluster.name_of(pid)
    return victim and (victim, {"id": row})


def is_held(cluster, work):
    job = cluster.api.call(f"/jobs/{work['id']}")
    return job["fence"] == work["fence"] and "leaseExpiresAt" in job


def kill(cluster, victim, _work):
    cluster.stop(victim)
    cluster.start(victim)


def kill_server(cluster, victim, _work):
    """Kills a client's private server, which the client has to replace."""
    for server in wait_for("a private server", lambda: cluster.private_servers(victim)):
        os.kill(server, signal.SIGKILL)


def freeze_server(cluster, victim, _work):
    """Freezes a client's private server for good, so that the client has to kill it."""
    frozen = set(wait_for("a private server", lambda: cluster.private_servers(victim)))
    for server in frozen:
        os.kill(server, signal.SIGSTOP)
    wait_for("the client to kill its frozen server", lambda: frozen.isdisjoint(cluster.private_servers(victim)), 0.2)


def freeze(cluster, victim, work):
    cluster.processes[victim].send_signal(signal.SIGSTOP)
    if victim in cluster.named("remote"):
        overtake(cluster, work)
    else:
        outlast_lease(cluster, victim, work)
    cluster.processes[victim].send_signal(signal.SIGCONT)


def overtake(cluster, work):
    """Ends the frozen worker's program after another has started the job, so that it wakes up with stale results."""

    def is_taken():
        starts = (event for event in read(cluster.folder / "history.jsonl") if event["event"] == "start")
        return any(start["id"] == work["id"] and start["fence"] > work["fence"] for start in starts)

    wait_for("another worker to take the job", is_taken, 0.2)
    cluster.release_caught()
    time.sleep(LEASE_S / 4)


def outlast_lease(cluster, victim, work):
    role = victim.split("-")[0]
    # A frozen worker's programs run on.
    if role not in ("http", "client"):
        cluster.release_caught()
    time.sleep((DRAIN_TAKEOVER_S if role == "server" else LEASE_S) + 0.7)
    # On SQLite, a frozen process may have the write lock, and then nobody can take its job.
    if role == "http" or (cluster.postgres and role in WORKERS):
        wait_for(f"the frozen {victim} to lose its lease", lambda: not is_held(cluster, work))


def disconnect(cluster, victim, _work):
    """The program ends while its worker's server is down, so the results have to wait for the restart."""
    server = victim.replace("remote", "server")
    cluster.stop(server)
    cluster.release_caught()
    time.sleep(LEASE_S / 8)
    cluster.start(server)


def crash(cluster, _victim, work):
    if cluster.postgres:
        cluster.postgres.crash()
        cluster.release_caught()
        record(cluster.folder, "outage", **work)
        time.sleep(LEASE_S * 1.5)
        cluster.postgres.start()
    else:
        cluster.stop(*cluster.names())
        cluster.start(*cluster.names())
