"""The Python side of the scenarios. app.mjs and app.rs offer the same commands and jobs."""

import asyncio
import json
import os
import subprocess
import sys
import threading
import time
from pathlib import Path

import programs

import acta

command, options = sys.argv[1], json.loads(sys.argv[2])
client = acta.AsyncClient(timeout=options.get("timeout"))
queue = client.queue(options["queue"])
worker = acta.Worker(
    queue,
    concurrency=options.get("concurrency", 4),
    prefetch=options.get("prefetch", 0),
    grace=options.get("grace", 60),
)


def record(event):
    with open("events", "a") as events:
        events.write(f"{event}\n")


@worker.handler("echo")
async def echo(item):
    return {"payload": item.payload, "by": "python"}


@worker.handler("charge")
async def charge(item):
    async def pay():
        record("charged")
        return 2**64 + 1

    amount = await item.aio.step("pay", pay)
    await wait(item)
    return amount


@worker.handler("fork")
def fork(_):
    if os.fork() == 0:
        record("forked")
        while not Path("go").exists():
            time.sleep(0.02)
        os._exit(0)
    os.wait()


@worker.handler("wait")
async def wait(_):
    record("waiting")
    try:
        while not Path("go").exists():
            await asyncio.sleep(0.02)
    except asyncio.CancelledError:
        record("aborted")
        raise


@worker.handler("shell")
def shell(item):
    subprocess.run(["sh", "-c", item.payload], check=True)


@worker.handler("hang")
def hang(_):
    record("hanging")
    threading.Event().wait()


@worker.handler("down")
def down(_):
    record("tried")
    raise ConnectionError("the service is down")


@worker.handler("throttled")
def throttled(item):
    record("tried")
    item.hold_limit(3600)


def greet_by_name(name: str):
    return name


def greet_by_title(name: str, title: str | None = None):
    return title or name


# As after a deploy that has added an optional argument.
greet = worker.task(name="greet")(greet_by_title if options.get("newer") else greet_by_name)


@worker.handler("unsavable")
async def unsavable(item):
    await item.aio.step("pay", lambda: record("charged") or float("nan"))


@worker.handler("square")
async def square(item):
    if item.payload < 0:
        raise acta.BusinessException("negative", "NEGATIVE")
    return item.payload**2


@worker.handler("sum")
async def total(item):
    await item.aio.spawn("squares", [{"name": "square", "payload": number} for number in item.payload])
    children = await item.aio.wait_for_children(step="all squares")
    await item.aio.sleep(0.05, step="pause")
    offset = await item.aio.wait_signal("offset", step="offset")
    squares = [child.output async for child in children.results("succeeded")]
    return {"sum": sum(squares) + offset, "failed": children.counts.failed}


async def count():
    """Python saves a step that returns this coroutine under another name."""
    record("counted")
    return 0


@worker.handler("relay")
async def relay(item):
    # As if a deploy had added this call after the first run.
    passed = item.fence > 1 and await item.aio.patched("passed")
    await item.aio.sleep(3600, step="rest")
    ahead = await item.aio.patched("ahead")
    votes = [await item.aio.wait_signal("vote", step=name) for name in ("first", "second")]
    await item.aio.step("count", lambda: count())
    await item.aio.sleep(3600, step="recess")
    return {"patched": [passed, ahead], "votes": [*votes, await item.aio.wait_signal("vote", step="third")]}


@worker.handler("stamp")
def stamp(item):
    item.attach(item.read_attachment("invoice.txt").upper(), "stamped.txt")


@worker.handler("report")
async def report(item):
    return [result.output async for result in item.aio.dependencies()]


worker.handler("program")(programs.program)
worker.handler("blocking-program")(programs.blocking_program)


async def drain():
    await worker.run_async(wait=0)


async def enqueue():
    return (await queue.enqueue(2**64 + 1, name="echo")).id


async def invite():
    return (await greet.enqueue_async("Ada", title="Dr")).id


async def share():
    sibling = acta.Worker(client.queue("plain/other"))
    sibling.handler("crash")(lambda _: os._exit(3))
    await asyncio.gather(worker.run_async(), sibling.run_async())


async def desert():
    """The application ends while its worker runs on another thread."""
    threading.Thread(target=worker.run, daemon=True).start()
    while not Path("desert").exists():
        await asyncio.sleep(0.02)
    sys.exit(1)


async def transact():
    import psycopg  # Slow to load, and no other command needs it.

    async with await psycopg.AsyncConnection.connect(os.environ["DATABASE_URL"]) as connection:
        for ending in ("rollback", "commit"):
            await connection.execute("INSERT INTO orders VALUES (%s)", [ending])
            await queue.enqueue_in(connection, ending, name="echo")
            await getattr(connection, ending)()


async def schedule():
    await queue.schedule("often", "@every 1s", {"name": "echo", "payload": "tick"})


async def result():
    try:
        return await client.result(options["id"], options["timeout"])
    except TimeoutError:
        return "timed out"


print(json.dumps(asyncio.run({**globals(), "work": worker.run_async}[command]())))
