"""The channel on which a process calls its private server."""

import asyncio
import os
import signal
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest

import acta
from acta._model.request import Request
from acta._transport.frames import call_frame
from databases import SERVERS, database, execute
from support import TIMEOUT, background, eventually, run

# Far more than the buffers of a socket hold.
LARGE = [{"payload": "x" * 500_000}] * 40


@pytest.fixture
def sqlite(started, tmp_path):
    return f"sqlite:{tmp_path / 'acta.db'}"


@pytest.fixture
def client(sqlite):
    client = acta.Client(sqlite)
    client.schedules()
    return client


@pytest.fixture
def queue(client):
    return client.queue("plain/q")


def channel_of(client):
    return client._http.endpoint.private._channel.get()


@contextmanager
def frozen(pid):
    os.kill(pid, signal.SIGSTOP)
    os.waitpid(pid, os.WUNTRACED)
    try:
        yield
    finally:
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def test_threads_and_loops_share_one_connection_and_get_their_own_answers(sqlite, monkeypatch):
    def add(number):
        client = acta.Client(sqlite)
        return client.job(client.queue("plain/q").enqueue(number).id).payload

    async def add_async(number):
        client = acta.AsyncClient(sqlite)
        return (await client.job((await client.queue("plain/q").enqueue(number)).id)).payload

    async def add_many(start):
        return await asyncio.gather(*map(add_async, range(start, start + 50)))

    connect, peers = socket.socket.connect, []
    monkeypatch.setattr(socket.socket, "connect", lambda own, peer: peers.append(peer) or connect(own, peer))
    with ThreadPoolExecutor(8) as threads:
        loops = [threads.submit(asyncio.run, add_many(start)) for start in (100, 150)]
        assert [*threads.map(add, range(100)), *loops[0].result(), *loops[1].result()] == list(range(200))
    assert len(peers) == 1


def test_a_held_call_holds_up_no_other(client, queue):
    job = queue.enqueue()
    waiting = background(lambda: client.result(job.id))
    eventually(lambda: channel_of(client).calls)
    for item in queue.items():
        item.succeed("é" * 300_000)
    assert waiting.result(TIMEOUT) == "é" * 300_000


def test_files_pass_beside_it(client, queue, sqlite):
    content = os.urandom(3_000_000)
    job = queue.enqueue(attachments={"a": content})
    assert client.read_attachment(job.id, "a") == content
    assert asyncio.run(acta.AsyncClient(sqlite).read_attachment(job.id, "a")) == content


def test_a_full_socket_blocks_no_event_loop_and_mixes_no_frames(client, queue, sqlite, started):
    async def main():
        own = acta.AsyncClient(sqlite).queue(queue.name)
        with frozen(started()[0]):
            large = asyncio.create_task(own.enqueue_many(LARGE))
            await asyncio.to_thread(eventually, lambda: channel_of(client)._frames.is_full)
            small = asyncio.create_task(own.enqueue("small"))
            await asyncio.to_thread(eventually, lambda: channel_of(client)._frames.queued)
        return len(await large), (await small).created

    channel = channel_of(client)
    assert asyncio.run(main()) == (len(LARGE), True)
    assert channel_of(client) is channel


def test_only_a_call_that_was_not_written_is_free_of_doubt(client, queue, sqlite, started):
    hasty = acta.Client(sqlite, timeout=0.1)
    written, unwritten = (Request("POST", f"{queue._path}/items", {"items": [{"key": key}]}) for key in "ab")
    with frozen(started()[0]):
        with pytest.raises(acta.CallTimedOut):
            hasty._http.call(written)
        large = background(lambda: queue.enqueue_many(LARGE))
        eventually(lambda: channel_of(client)._frames.is_full)
        with pytest.raises(acta.CallTimedOut):
            hasty._http.call(unwritten)
    large.result(TIMEOUT)
    assert (written.is_in_doubt, unwritten.is_in_doubt) == (True, False)
    assert list(queue.find(key="b")) == []


def test_the_calls_that_a_dead_server_leaves_are_repeated_only_if_that_is_safe(client, queue, started):
    job, (pid,) = queue.enqueue(), started()
    with frozen(pid):
        cancel = background(lambda: client.cancel(job.id))
        eventually(lambda: channel_of(client).calls and not channel_of(client)._frames.queued)
        large = background(lambda: queue.enqueue_many(LARGE))
        eventually(lambda: channel_of(client)._frames.is_full)
        unwritten = background(lambda: client.signal(job.id, "paid"))
        eventually(lambda: channel_of(client)._frames.queued)
        os.kill(pid, signal.SIGKILL)
        eventually(lambda: pid not in started())
    assert isinstance(cancel.exception(TIMEOUT), acta.Unavailable)
    assert (len(large.result(TIMEOUT)), unwritten.result(TIMEOUT)) == (len(LARGE), None)
    assert [job.state for job in queue.find()] == ["ready"] * (len(LARGE) + 1)


def test_a_cancelled_long_poll_takes_no_job(client, queue, sqlite):
    def claim():
        yield Request("POST", f"{queue._path}/claim", {"robot": "gone", "wait": "60s"}, hold=60)

    async def main():
        polling = asyncio.create_task(acta.AsyncClient(sqlite)._http.run_async(claim()))
        await asyncio.to_thread(eventually, lambda: channel_of(client).calls)
        polling.cancel()

    asyncio.run(main())
    job = queue.enqueue()
    assert [(item.id, item.fence) for item in queue.items() if not item.succeed()] == [(job.id, 1)]


def interrupt_a_write(monkeypatch, handler):
    """Has a signal arrive when the main thread has written half of its next frame."""

    def send_half(own, data):
        if threading.current_thread() is not threading.main_thread():
            return send(own, data)
        monkeypatch.setattr(socket.socket, "send", send)
        count, previous = send(own, data[: len(data) // 2]), signal.signal(signal.SIGUSR1, handler)
        try:
            signal.raise_signal(signal.SIGUSR1)
        finally:
            signal.signal(signal.SIGUSR1, previous)
        return count

    send = socket.socket.send
    monkeypatch.setattr(socket.socket, "send", send_half)


def test_no_frame_follows_one_that_ctrl_c_has_cut(queue, monkeypatch):
    interrupt_a_write(monkeypatch, signal.default_int_handler)
    with pytest.raises(KeyboardInterrupt):
        queue.enqueue("cut" * 1000)
    queue.enqueue("next")
    assert [job.payload for job in queue.find()] == ["next"]


def test_a_signal_handler_may_enqueue_during_a_write(queue, monkeypatch):
    interrupt_a_write(monkeypatch, lambda *_: queue.enqueue("inner"))
    queue.enqueue("outer")
    assert [job.payload for job in queue.find()] == ["outer", "inner"]


def test_a_signal_handler_may_wait_for_another_threads_call_during_a_write(queue, monkeypatch):
    monkeypatch.setattr("acta._transport.channel._TICK", 0.05)
    monkeypatch.setattr("acta._transport.channel._TICKS_UNTIL_HUNG", 10_000)
    interrupt_a_write(monkeypatch, lambda *_: background(lambda: queue.enqueue("inner")).result(TIMEOUT))
    queue.enqueue("outer")
    assert [job.payload for job in queue.find()] == ["outer", "inner"]


def test_a_process_without_room_for_a_thread_reaches_its_running_server(client, sqlite, monkeypatch):
    """From Python 3.12 on, that is so in an `atexit` function."""

    def refuse(_):
        raise RuntimeError("can't create new thread at interpreter shutdown")

    client.close()
    monkeypatch.setattr(threading.Thread, "start", refuse)
    assert acta.Client(sqlite).queue("plain/q").enqueue().created


def test_a_fork_during_calls_leaves_both_processes_working(sqlite):
    program = """
import acta, os, threading
client = acta.Client(retry_for=0)
queue, done = client.queue("plain/q"), threading.Event()
job = queue.enqueue()
def read():
    while not done.is_set():
        client.job(job.id)
reader = threading.Thread(target=read)
reader.start()
for _ in range(3):
    if not (pid := os.fork()):
        with client:
            os._exit(client.job(queue.enqueue(7).id).payload)
    print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), reader.is_alive())
done.set()
"""
    assert run(sys.executable, "-c", program, ACTA_URL=sqlite).splitlines() == ["7 True"] * 3


def test_a_binary_without_channels_says_what_to_install(sqlite, server, tmp_path, monkeypatch):
    (binary := tmp_path / "orchestrator").write_text(f'#!/bin/sh\necho \'{{"url":"{server.url}"}}\'\nexec cat\n')
    binary.chmod(0o755)
    monkeypatch.setenv("ACTA_ORCHESTRATOR", str(binary))
    with pytest.raises(acta.ActaError, match="of an earlier release"):
        acta.Client(sqlite).schedules()


@pytest.fixture
def short_ticks(monkeypatch):
    monkeypatch.setattr("acta._transport.channel._TICK", 0.05)


@pytest.mark.parametrize("has_channel", [True, False])
def test_a_hung_server_is_replaced(client, sqlite, started, short_ticks, caplog, has_channel):
    if not has_channel:
        client.close()
    queue, (pid,) = acta.Client(sqlite).queue("plain/q"), started()
    with frozen(pid):
        added = queue.enqueue()
        assert pid not in started()
    assert [job.id for job in queue.find()] == [added.id]
    assert "the private server has stopped answering, and was killed" in caplog.text


@pytest.mark.parametrize("files", [None, {"a": b"1"}])
def test_a_hung_server_is_replaced_although_its_callers_give_up(client, sqlite, started, short_ticks, files):
    (pid,) = started()
    with frozen(pid):
        with pytest.raises(acta.CallTimedOut):
            acta.Client(sqlite, timeout=0.1).queue("plain/q").enqueue(attachments=files)
        eventually(lambda: pid not in started())


def test_a_hung_server_is_replaced_although_each_call_closes_its_client(client, sqlite, started, short_ticks):
    client.close()
    (pid,) = started()
    with frozen(pid):
        with acta.Client(sqlite, timeout=0.1) as own, pytest.raises(acta.CallTimedOut):
            own.queue("plain/q").enqueue()
        eventually(lambda: pid not in started())


def test_ctrl_c_at_the_start_of_a_channel_leaves_no_thread(client, sqlite, monkeypatch):
    def channels():
        return [thread for thread in threading.enumerate() if thread.name == "acta-channel"]

    def interrupted(thread):
        start(thread)
        raise KeyboardInterrupt

    before, start = set(channels()), threading.Thread.start
    client.close()
    own = acta.Client(sqlite)
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(threading.Thread, "start", interrupted)
        own.schedules()
    eventually(lambda: before.issuperset(channels()))


def test_a_server_that_holds_a_call_is_not_taken_for_hung(client, queue, started, short_ticks, monkeypatch):
    def note(number, *rest):
        pings.append(rest[1] == "/private/ping")
        return call_frame(number, *rest)

    job, before, pings = queue.enqueue(), started(), []
    monkeypatch.setattr("acta._transport.channel.call_frame", note)
    waiting = background(lambda: client.result(job.id))
    eventually(lambda: sum(pings) > 5)  # Longer than a hung server gets.
    client.cancel(job.id)
    assert isinstance(waiting.exception(TIMEOUT), acta.JobFailed)
    assert started() == before


@pytest.mark.full
def test_a_freeze_of_both_ends_kills_nothing(sqlite):
    program = """
import acta, os, signal, subprocess
from acta._transport import channel
channel._TICK = 0.1
client = acta.Client()
client.schedules()
server = client._http.endpoint.private.current_run
pid = server._process.pid
os.kill(pid, signal.SIGSTOP)
# The call is open when this process freezes, for longer than a hung server gets. The server goes on last.
script = f"sleep 0.2; kill -STOP $PPID; sleep 4; kill -CONT $PPID; sleep 0.2; kill -CONT {pid}"
subprocess.Popen(script, shell=True)
client.schedules()
print(client._http.endpoint.private.current_run is server)
"""
    assert run(sys.executable, "-c", program, ACTA_URL=sqlite).strip() == "True"


def test_closing_the_last_client_lets_its_database_be_dropped(started):
    with database("postgres", None) as url:
        first, second, _unused = acta.Client(url), acta.AsyncClient(url), acta.Client(url)
        first.schedules()
        asyncio.run(second.schedules())
        channel, before = channel_of(first), started()
        first.close()
        assert channel.is_usable
        asyncio.run(second.aclose())
        with acta.Client(url) as later:
            assert later.queue("plain/q").enqueue().created
        assert started() == before
        # It waits five seconds for other connections to end, and an idle one would last for ten.
        execute(SERVERS["postgres"], f"DROP DATABASE {url.rpartition('/')[2]}")
        execute(SERVERS["postgres"], f"CREATE DATABASE {url.rpartition('/')[2]}")
    with pytest.raises(RuntimeError, match="closed"):
        first.schedules()


def test_a_call_of_another_loop_outlasts_aclose(sqlite):
    client = acta.AsyncClient(sqlite)
    job = asyncio.run(client.queue("plain/q").enqueue())
    held = Request("GET", f"/jobs/{job.id}", params={"wait": "60s"}, hold=60, is_repeatable=False)
    waiting = background(lambda: asyncio.run(client._http._perform(held, None, is_async=True)))
    eventually(lambda: channel_of(client).calls)
    asyncio.run(client.aclose())
    asyncio.run(client.cancel(job.id))
    assert waiting.result(TIMEOUT).json()["status"] == "cancelled"
