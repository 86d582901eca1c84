"""Programs that fork. Each runs in its own interpreter, so that its children can unwind and exit normally."""

import logging
import multiprocessing
import os
import signal
import socket
import ssl
import stat
import sys
import threading
import time
from contextlib import closing, suppress

import httpx
import pytest

import acta
from support import TIMEOUT, background, eventually
from support.proxy import Proxy


def fork():
    if not (pid := os.fork()):
        signal.alarm(TIMEOUT)
    return pid


def spawn(function):
    if not (pid := fork()):
        function()
        sys.exit()
    return pid


def status(pid):
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def sockets():
    found = set()
    for descriptor in range(3, 256):
        with suppress(OSError):
            if stat.S_ISSOCK((file := os.fstat(descriptor)).st_mode):
                found.add(file.st_ino)
    return found


def states(queue):
    return [job.state for job in queue.find()]


def children_get_their_own_responses(client, queue):
    def produce():
        for _ in range(25):
            added = queue.enqueue(os.getpid())
            assert added.created
            assert client.job(added.id).payload == os.getpid()

    def child():
        with client:
            produce()

    queue.enqueue()
    children = [spawn(child) for _ in range(4)]
    produce()
    assert list(map(status, children)) == [0] * 4
    assert len(states(queue)) == 126


def a_child_neither_keeps_nor_breaks_a_connection(client, queue):
    before = sockets()
    job = queue.enqueue()

    def child():
        assert sockets() == before
        client.close()

    assert status(spawn(child)) == 0
    client.cancel(job.id)  # Never retried.


def a_fork_during_requests_inherits_no_lock(client, queue):
    job, done = queue.enqueue(), threading.Event()

    def read():
        while not done.is_set():
            assert client.job(job.id).id == job.id

    def child():
        assert client.job(queue.enqueue("child").id).payload == "child"
        os._exit(0)

    sys.setswitchinterval(1e-5)
    readers = [background(read) for _ in range(3)]
    for _ in range(20):
        assert status(spawn(child)) == 0
    done.set()
    for reader in readers:
        reader.result(TIMEOUT)


def a_fork_waits_for_openssl_but_not_for_a_peer(client, queue, verify=True):
    entered, left, handshake = threading.Event(), threading.Event(), ssl.SSLSocket.do_handshake

    def slow_handshake(*arguments):
        if not entered.is_set():
            entered.set()
            time.sleep(0.2)
            left.set()
        handshake(*arguments)

    ssl.SSLSocket.do_handshake = slow_handshake
    acta._runtime.openssl._MAX_FORK_DELAY = acta._transport.pools._CONNECT_TIMEOUT = TIMEOUT
    with socket.create_server(("127.0.0.1", 0)) as silent:
        waiting = background(
            acta.Client(f"https://127.0.0.1:{silent.getsockname()[1]}", verify=verify).queue("q").enqueue
        )
        assert entered.wait(TIMEOUT)
        assert status(spawn(lambda: os._exit(0 if left.is_set() and queue.enqueue() else 1))) == 0
        assert not waiting.done()


def a_fork_waits_for_openssl_without_verification(client, queue):
    unverified = acta.Client(verify=False).queue(queue.name)
    a_fork_waits_for_openssl_but_not_for_a_peer(client, unverified, verify=False)


def another_fork_hook_may_wait_for_a_request(client, queue):
    holding = threading.Event()

    def enqueue_during_the_fork():
        with logging._lock:  # The hook of `logging` takes it, after that of the client has run.
            holding.set()
            eventually(lambda: acta._runtime.openssl._forking)
            return queue.enqueue()

    signal.alarm(TIMEOUT)
    acta._runtime.openssl._MAX_FORK_DELAY = 0.1
    request = background(enqueue_during_the_fork)
    assert holding.wait(TIMEOUT)
    assert status(spawn(lambda: os._exit(0))) == 0
    assert request.result(TIMEOUT).created


def a_fork_while_steps_load_inherits_no_lock(client, queue):
    def work(queue):
        for item in queue.items():
            item.succeed(item.step("one", lambda: 1))
            break

    queue.enqueue()
    next(queue.items())  # Only a later claim loads steps.
    with closing(Proxy(os.environ["ACTA_URL"])) as gateway:
        forked = threading.Event()
        gateway.on_first("steps", forked.wait)
        loading = background(lambda: work(acta.Client(gateway.url).queue(queue.name)))
        eventually(lambda: gateway.seen("steps"))
        queue.enqueue()
        assert status(spawn(lambda: work(queue) or os._exit(0))) == 0
        forked.set()
        loading.result(TIMEOUT)
    assert states(queue) == ["succeeded"] * 2


def a_child_that_exits_leaves_the_wave_and_the_worker(client, queue):
    def listed():
        return httpx.get(f"{os.environ['ACTA_URL']}/queues/{queue.name}", timeout=TIMEOUT).json()["workers"]

    queue.enqueue_many([{}] * 2)
    for item in queue.items(wave=2):
        eventually(listed)
        with item:
            item.output = [status(spawn(int)), states(queue), len(listed())]
        break
    assert client.result(item.id, timeout=0) == [0, ["claimed", "running"], 1]


def a_child_cannot_continue_the_loop(client, queue):
    queue.enqueue_many([{}] * 2)
    loop = queue.items(wave=2)
    item = next(loop)

    def child():
        for call in (item.check, item.start, item.succeed, item.release, item.__enter__, loop.__next__):
            with pytest.raises(acta.ActaError, match="forked"):
                call()

    assert status(spawn(child)) == 0
    assert states(queue) == ["claimed", "running"]


def a_child_that_leaves_a_handler_exits(client, queue):
    endings = {"return": int, "exit": lambda: sys.exit(3), "raise": lambda: 1 / 0}
    queue.enqueue_many({"name": name} for name in endings)
    worker = acta.Worker(queue, concurrency=3)
    worker.handler(lambda item: status(pid) if (pid := fork()) else endings[item.name]())
    worker.run(wait=0)
    assert {job.name: job.output for job in queue.find()} == {"return": 0, "exit": 3, "raise": 1}


def a_handler_can_terminate_its_processes(client, queue):
    job, worker, context = queue.enqueue(), acta.Worker(queue), multiprocessing.get_context("fork")

    @worker.handler
    def handle(item):
        process = context.Process(target=threading.Event().wait, args=[TIMEOUT])
        process.start()
        process.terminate()
        process.join()
        with context.Pool(2) as pool:
            return [process.exitcode, pool.map(abs, [-1, -2])]

    worker.run(wait=0)
    assert client.result(job.id, timeout=0) == [-signal.SIGTERM, [1, 2]]


def children_run_a_worker_of_the_parent(client, queue):
    queue.enqueue_many([{}] * 3)
    worker = acta.Worker(queue)
    worker.handler(lambda _: worker.stop() or os.getpid())
    worker.stop()
    children = [spawn(worker.run) for _ in range(3)]
    assert list(map(status, children)) == [0] * 3
    assert {job.output for job in queue.find()} == set(children)
    assert all(job.raw["claimedBy"].endswith(f"~{job.output}") for job in queue.find())


def a_child_leaves_robocorp_inputs_and_outputs(client, queue):
    from robocorp.workitems._context import Context

    from acta.robocorp import ActaAdapter

    os.environ.update(ACTA_INPUT_QUEUE=queue.name, ACTA_OUTPUT_QUEUE=queue.name)
    queue.enqueue()

    def create_output():
        with pytest.raises(acta.ActaError, match="forked"):
            item.create_output().save()

    with Context(ActaAdapter()).reserve_input() as item:
        item.create_output().save()
        assert status(spawn(int)) == 0
        assert states(queue) == ["running"]
        assert status(spawn(create_output)) == 0
    assert states(queue) == ["ready", "succeeded"]


if __name__ == "__main__":
    client = acta.Client(retry_for=0)
    globals()[sys.argv[1]](client, client.queue(sys.argv[2]))
