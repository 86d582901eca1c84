"""What the health probe needs in Python. tests/clients has the scenarios that both clients play."""

import asyncio
import multiprocessing
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

import httpx
import pytest

import acta
from acta._worker.health import Probe, parse_address
from support import REPOSITORY, TIMEOUT, background, eventually, run

COMMAND = Path(sys.executable).with_name("acta-worker")
HEALTHY = (200, "ok\n")
BLOCKED = (503, "The handlers' event loop has made no progress for 1 seconds.\n")
APP = """
import os, time
import acta, httpx
from support.clocks import reach_timeout

acta._worker.in_process._PATIENCE = 0
first = acta.Worker(acta.Client().queue(os.environ["QUEUE"] + "-first"), health=os.environ["HEALTH"])
first.handler(print)
second = acta.Worker(acta.Client().queue(os.environ["QUEUE"]))

@second.handler
def work(item):
    if item.payload:
        reach_timeout(item)
        time.sleep(600)
    while (response := httpx.get("http://" + os.environ["HEALTH"], timeout=60, verify=False)).is_success:
        time.sleep(0.02)
    return response.text
"""


@pytest.fixture
def address():
    """Linux gives a bound port to nobody who asks for a free one. With SO_REUSEADDR a worker may still listen on it."""
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{holder.getsockname()[1]}"


@pytest.fixture
def app(tmp_path, queue, address, monkeypatch):
    (tmp_path / "app.py").write_text(APP)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUEUE", queue.name)
    monkeypatch.setenv("HEALTH", address)
    monkeypatch.setenv("PYTHONPATH", str(REPOSITORY / "tests"), prepend=":")


@pytest.fixture
def worker(queue, address, monkeypatch):
    monkeypatch.setattr("acta._worker.health._STALL", 1)
    worker = acta.Worker(queue, health=address)
    yield worker
    worker.stop()


def probe(address):
    try:
        response = httpx.get(f"http://{address}", timeout=TIMEOUT, verify=False)
    except httpx.ConnectError:
        return None
    return response.status_code, response.text


@pytest.mark.parametrize("value", ["", "8080", ":8080", "host", "host:0", "host:65536", "::1:80", "[host]:80", 8080])
def test_a_bad_address_is_refused(queue, value):
    with pytest.raises(ValueError, match="health must be HOST:PORT"):
        acta.Worker(queue, health=value)


def test_an_ipv6_host_is_in_brackets():
    assert parse_address("[::1]:8080") == ("::1", 8080)


def test_a_blocked_handler_fails_the_probe_until_it_goes_on(queue, worker, address):
    done = threading.Event()

    @worker.handler
    async def block(_):
        done.wait(TIMEOUT)

    queue.enqueue()
    running = background(worker.run)
    eventually(lambda: probe(address) == BLOCKED)
    done.set()
    eventually(lambda: probe(address) == HEALTHY)
    worker.stop()
    running.result(TIMEOUT)
    assert probe(address) is None


def test_an_application_that_blocks_the_loop_of_an_idle_worker_fails_the_probe(worker, address):
    async def main():
        async with worker.running():
            eventually(lambda: probe(address) == BLOCKED)
            await asyncio.to_thread(eventually, lambda: probe(address) == HEALTHY)

    worker.handler(print)
    asyncio.run(main())


def test_a_stalled_watch_loop_fails_the_probe(worker, address, monkeypatch):
    flowing = threading.Event()
    flowing.set()
    monkeypatch.setattr("acta._worker.in_process.InProcess.watch", lambda _: flowing.wait(TIMEOUT))
    worker.handler(print)
    running = background(worker.run)
    eventually(lambda: probe(address) == HEALTHY)
    flowing.clear()
    eventually(lambda: probe(address) == (503, "The worker's loop has made no progress for 1 seconds.\n"))
    flowing.set()
    eventually(lambda: probe(address) == HEALTHY)
    worker.stop()
    running.result(TIMEOUT)


@pytest.mark.filterwarnings("ignore:.*multi-threaded:DeprecationWarning")
def test_a_forked_child_does_not_keep_the_port(address):
    context = multiprocessing.get_context("fork")
    has_begun = context.Event()
    child = context.Process(target=lambda: has_begun.set() or time.sleep(TIMEOUT))
    with Probe(parse_address(address)):
        child.start()
    try:
        assert has_begun.wait(TIMEOUT)
        socket.create_server(parse_address(address)).close()
    finally:
        child.kill()
        child.join()


def test_the_command_has_one_probe_for_all_its_workers(client, queue, address, app):
    _, asking = queue.enqueue_many([{"payload": True, "timeout": 600, "max_attempts": 1}, {"payload": False}])
    run(COMMAND, "app:first", "app:second", "--until-idle", "--health", address)
    assert client.result(asking.id, 0) == "Too many handlers are stuck: 1, with a concurrency of 1.\n"


def test_the_command_refuses_a_probe_that_cannot_work(address, app):
    with socket.create_server(parse_address(address)):
        for arguments, message in [
            (["app:second", "--health", "8080"], "health must be HOST:PORT"),
            (["app:second", "--health", address], "the health probe cannot listen"),
            (["app:second", "--health", address, "-p", "2"], "several processes cannot share a health probe"),
            (["app:first", "-p", "2"], "several processes cannot share a health probe"),
        ]:
            ended = subprocess.run([COMMAND, *arguments], capture_output=True, text=True, timeout=TIMEOUT, check=False)
            assert (ended.returncode, message in ended.stderr) == (2, True), ended.stderr
