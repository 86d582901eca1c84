"""How soon a worker stops: when it is idle, and with `grace="none"`."""

import asyncio
import os
import subprocess
import sys
import threading

import pytest

import acta
from endings import endings
from support import TIMEOUT, background, eventually


def run(worker, is_polling):
    running = background(worker.run)
    eventually(is_polling)
    worker.stop()
    running.result(TIMEOUT)


def run_in_a_lifespan(worker, is_polling):
    async def main():
        async with worker.running():
            await asyncio.to_thread(eventually, is_polling)

    asyncio.run(main())


@pytest.mark.parametrize(("work", "queues"), [(run, 1), (run_in_a_lifespan, 2)])
def test_a_stopping_worker_ends_its_long_poll(proxy, queue, monkeypatch, work, queues):
    # The worker would give up on such a poll, and repeat it.
    for module in ("claims", "queue_worker"):
        monkeypatch.setattr(f"acta._worker.{module}.LONG_POLL", 60)
    with acta.Client(proxy.url) as client:
        worker = acta.Worker([client.queue(f"{queue.name}-{number}") for number in range(queues)], grace=10)
        worker.handler(lambda item: None)
        work(worker, lambda: "claim" in proxy.operations)
    # The worker does not await this answer.
    [stopping] = eventually(lambda: proxy.seen("stopping"))
    assert stopping.response.status_code == 204
    assert (proxy.operations.count("claim"), len(proxy.seen("claim"))) == (1, 1)


@pytest.mark.full
def test_a_server_that_cannot_end_a_poll_causes_no_warning(proxy, proxied, caplog):
    proxy.blocked, proxy.blocked_status = {"stopping"}, 404
    proxy.on_request = lambda operation, _: operation != "claim" or eventually(lambda: "stopping" in proxy.operations)
    worker = acta.Worker(proxied)
    worker.handler(lambda item: None)
    run(worker, lambda: "claim" in proxy.operations)
    assert (proxy.operations.count("stopping"), caplog.messages) == (1, [])


# No handler ends by itself, or looks whether it should stop.
STUBBORN = """
import asyncio, os, pathlib, signal, sys, time
import acta

queue, way, isolation = sys.argv[1:]
worker = acta.Worker(acta.Client().queue(queue), concurrency=4, grace="none", isolation=isolation == "True")

def hang(item):
    pathlib.Path(f"{item.id}.{os.getpid()}.started").touch()
    time.sleep(600)

@worker.handler("plain")
def plain(item):
    hang(item)

@worker.handler("thread")
async def thread(item):
    await asyncio.to_thread(hang, item)

@worker.handler("step")
async def step(item):
    await item.aio.step("hang", lambda: asyncio.get_running_loop().run_in_executor(None, hang, item))

@worker.batch_handler("batch", size=2, wait=60)
def batch(items):
    hang(items[0])

async def serve():
    stopped = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopped.set)
    async with worker.running():
        await stopped.wait()
    # The application's own work is still awaited.
    asyncio.get_running_loop().run_in_executor(None, lambda: (time.sleep(0.2), print("cleaned up")))

if __name__ == "__main__":
    worker.run() if way == "run" else asyncio.run(serve())
"""


@pytest.mark.parametrize(
    ("way", "isolation"),
    [
        ("running", False),
        pytest.param("run", False, marks=pytest.mark.full),
        pytest.param("run", True, marks=pytest.mark.full),
    ],
)
def test_without_grace_jobs_are_ready_again_and_the_process_exits(client, plain, tmp_path, way, isolation):
    (tmp_path / "app.py").write_text(STUBBORN)
    names = ["plain", "thread", "step", "batch", "batch"]
    jobs = plain.enqueue_many({"name": name, "retryable": name != "plain", "max_attempts": 1} for name in names)
    command = [sys.executable, "app.py", plain.name, way, str(isolation)]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        try:
            eventually(lambda: len(list(tmp_path.glob("*.started"))) == 4)
            process.terminate()
            output, _ = process.communicate(timeout=TIMEOUT)
        finally:
            process.kill()
    assert (process.returncode, output) == (0, b"cleaned up\n" if way == "running" else b"")
    for job in jobs:
        assert (client.job(job.id).state, client.job(job.id).attempts) == ("ready", 0)
        assert endings(client, job) == ["shut-down"]
    for started in tmp_path.glob("*.started"):
        with pytest.raises(ProcessLookupError):
            os.kill(int(started.suffixes[-2][1:]), 0)


def test_without_grace_handlers_are_still_asked_to_stop(plain):
    worker, started, ended = acta.Worker(plain, concurrency=2, grace="none"), [], []
    has_stopped = threading.Event()

    @worker.handler("plain")
    def check_late(item):
        started.append(item.name)
        has_stopped.wait(TIMEOUT)
        with pytest.raises(acta.ActaError):
            item.check()
        ended.append(item.name)

    @worker.handler("async")
    async def sleep(item):
        started.append(item.name)
        try:
            await asyncio.sleep(2 * TIMEOUT)
        finally:
            ended.append(item.name)

    plain.enqueue_many([{"name": "plain"}, {"name": "async"}])
    run(worker, lambda: len(started) == 2)
    has_stopped.set()
    eventually(lambda: len(ended) == 2)
    assert [job.state for job in plain.find()] == ["ready"] * 2


def test_a_wrong_grace_names_the_development_setting(plain):
    with pytest.raises(ValueError, match='not None; to give jobs back at once, write grace="none"'):
        acta.Worker(plain, grace=None)
