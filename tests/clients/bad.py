"""The Python worker of the scenarios with bad jobs and robots. bad.mjs has the same jobs."""

import asyncio
import json
import os
import re
import resource
import signal
import subprocess
import threading
import time
from contextvars import ContextVar
from pathlib import Path

import acta

options = json.loads(os.environ["OPTIONS"])
limits = options.get("isolation")
worker = acta.Worker(
    acta.Client().queue("plain/q"),
    concurrency=options.get("concurrency", 4),
    prefetch=options.get("prefetch", 0),
    grace=options.get("grace", 60),
    lease=options.get("lease"),
    health=options.get("health"),
    robot=options.get("robot"),
    isolation=limits is not None and acta.Isolation(max_jobs=limits.get("maxJobs"), max_memory=limits.get("maxMemory")),
)
if os.path.exists("unloadable"):
    os.remove("unloadable")
    raise SystemExit(4)
if options.get("diesOnReceipt") and __name__ != "__main__":
    # The child can no longer unpickle a job.
    del acta._worker.isolation.child.Start
tenant = ContextVar("tenant", default=None)
kept = []


def record(event):
    with open("events", "a") as events:
        events.write(f"{event}\n")


def leave_child(item):
    Path(f"{item.lane}.pids").write_text(f"{os.getpid()} {subprocess.Popen(['sleep', '600']).pid}")
    record("left")


def is_alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] not in "ZX"
    except OSError:
        return False


@worker.handler("healthy")
def healthy(item):
    record(item.id)
    pids = Path(f"{item.lane}.pids")
    return {"pid": os.getpid(), "overlaps": pids.exists() and any(map(is_alive, pids.read_text().split()))}


@worker.handler("neighbour")
def neighbour(item):
    record(item.id)
    time.sleep(0.03)


@worker.handler("neighbour-async")
async def neighbour_async(item):
    record(item.id)
    await asyncio.sleep(0.03)


@worker.handler("row")
def row(_):
    time.sleep(0.03)
    if options.get("isBroken") or os.path.exists("outage"):
        record("refused")
        raise ConnectionError("no answer, no luck")
    record("booked")


@worker.handler("late")
def late(item):
    if item.fence == 1:
        while not (item.lost and os.path.exists("go")):
            time.sleep(0.01)
        item.log("too late")
        item.attach(b"evidence", "late.txt")
        record("attached")


@worker.handler("block")
async def block(_):
    threading.Event().wait()


@worker.handler("hang")
def hang(_):
    record("hanging")
    threading.Event().wait()


@worker.handler("linger")
def linger(_):
    record("lingering")
    while not os.path.exists("go"):
        time.sleep(0.01)


@worker.handler("linger-async")
async def linger_async(_):
    record("lingering")
    await asyncio.Event().wait()


@worker.handler("report")
def report(item):
    linger(item)
    item.progress("nearly done")


@worker.handler("detach")
def detach(item):
    """Leaves a child without its environment, and an orphan. Each has a session of its own."""
    child = subprocess.Popen(["sleep", "600"], start_new_session=True, env={})
    orphan = subprocess.check_output(["sh", "-c", "setsid sleep 600 > /dev/null 2>&1 & echo $!"])
    Path(f"{item.lane}.pids").write_text(f"{child.pid} {int(orphan)}")
    record("left")
    threading.Event().wait()


@worker.handler("spin")
def spin(item):
    leave_child(item)
    re.match("(a+)+$", "a" * 99 + "b")  # It holds the GIL.


@worker.handler("leave")
def leave(item):
    leave_child(item)
    while True:
        item.check()
        time.sleep(0.01)


@worker.handler("exit")
def exit_(item):
    leave_child(item)
    os._exit(3)


@worker.handler("abort")
def abort(_):
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    os.abort()


@worker.handler("kill")
def kill(_):
    os.kill(os.getpid(), signal.SIGKILL)


@worker.handler("exhaust")
def exhaust(_):
    resource.setrlimit(resource.RLIMIT_AS, (2**32, 2**32))
    kept.append(bytes(2**33))


@worker.handler("flood")
def flood(_):
    for _ in range(1000):
        print("x" * 50_000)
    return "x" * 2**21


@worker.handler("grow")
def grow(_):
    kept.append(b"x" * 300_000_000)
    return {"pid": os.getpid()}


@worker.handler("run")
def run(item):
    subprocess.run(
        ["sh", "-c", f"echo {os.getpid()} $$ > {item.lane}.pids; echo left >> events; exec sleep 600"], check=True
    )


@worker.handler("sleep-and-run")
def sleep_and_run(item):
    for _ in range(6):
        item.sleep(0.2, step="pause")
    run(item)


@worker.handler("signal")
def signal_group(_):
    subprocess.run(["sh", "-c", "kill 0"], check=True)


@worker.handler("tenant")
def swap_tenant(item):
    seen = tenant.get()
    tenant.set(item.id)
    return seen


@worker.handler("tenant-async")
async def swap_tenant_async(item):
    await asyncio.sleep(0)
    return swap_tenant(item)


@worker.task
async def durable() -> list[int]:
    item = acta.current_item().aio
    paid = await item.step("pay", lambda: record("paid") or 2**64 + 1)
    approved = await item.wait_signal("approved", step="approval")
    await item.log("approved")
    await item.attach((await item.read_attachment("in.txt")).upper(), "out.txt")
    await item.spawn("one", [{"name": "healthy"}])
    return [paid, approved, (await item.wait_for_children(step="child")).counts.succeeded]


if __name__ == "__main__":
    worker.run(wait=0 if options.get("untilIdle") else acta.FOREVER)
