"""The servers here never finish an answer, so a call without a bound would hang until the test gives up."""

import asyncio
import socket
import threading
from contextlib import suppress

import pytest

import acta
from support import TIMEOUT, background

# Shorter than any limit that applies when the one under test is ignored.
GIVE_UP = 9
OPENINGS = {
    "silent": None,
    "slow headers": b"HTTP/1.1 200 OK\r\nX: ",
    "slow body": b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 999999\r\n\r\n",
}


@pytest.fixture(params=OPENINGS)
def stalled(request):
    done = threading.Event()

    def stall(connection):
        with connection, suppress(OSError):
            if opening := OPENINGS[request.param]:
                connection.recv(65536)
                connection.sendall(opening)
            while not done.wait(0.05):
                connection.sendall(b"1" if opening else b"")

    def accept():
        while True:
            connection = listener.accept()[0]
            background(lambda connection=connection: stall(connection))

    with socket.create_server(("127.0.0.1", 0)) as listener:
        background(accept)
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        done.set()


CALLS = {
    "result": (None, lambda client: client.result("j1", timeout=0.2)),
    "endless result": (0.2, lambda client: client.result("j1")),
    "enqueue": (0.2, lambda client: client.queue("q").enqueue()),
    "large enqueue": (0.2, lambda client: client.queue("q").enqueue("x" * 20_000_000)),
    "retry": (0.2, lambda client: client.retry("j1")),
}


@pytest.mark.parametrize("kind", [acta.Client, acta.AsyncClient])
@pytest.mark.parametrize("name", CALLS)
def test_a_timeout_bounds_the_whole_call(stalled, kind, name):
    timeout, call = CALLS[name]

    def attempt():
        outcome = call(kind(stalled, timeout=timeout))
        return asyncio.run(outcome) if kind is acta.AsyncClient else outcome

    error = background(attempt).exception(GIVE_UP)
    assert isinstance(error, acta.CallTimedOut)
    assert isinstance(error, acta.Unavailable) and isinstance(error, TimeoutError)


def test_without_a_timeout_a_call_ends_after_retry_for_or_one_patient_attempt(stalled, monkeypatch):
    monkeypatch.setattr("acta._producing.operations.PATIENCE", 0.2)
    assert isinstance(
        background(acta.Client(stalled, retry_for=0).queue("q").enqueue).exception(GIVE_UP), acta.CallTimedOut
    )


def test_a_result_times_out_while_the_server_is_down(own_server):
    own_server.close()
    with pytest.raises(TimeoutError, match="no response"):
        acta.Client(own_server.url).result("j1", timeout=0.1)


def test_a_clients_timeout_bounds_each_poll_but_not_the_wait(own_server, skip_time, monkeypatch):
    def skip_the_hold(exchange, ledger_ids, is_async):
        exchange.url, _, wait = exchange.url.partition("?wait=")
        if wait:
            skip_time(int(wait.removesuffix("ms")) / 1000)
        return send(exchange, ledger_ids, is_async)

    monkeypatch.setattr("acta._producing.following._MIN_READ", TIMEOUT)  # A late answer would give another message.
    # Shorter than the time for which a client without a timeout has its polls held.
    client = acta.Client(own_server.url, timeout=14)
    send = client._http.connections.request
    monkeypatch.setattr(client._http.connections, "request", skip_the_hold)
    job = client.queue("q").enqueue()
    with pytest.raises(TimeoutError, match="is still"):
        client.result(job.id, timeout=20)
    own_server.close()
    hasty = acta.Client(own_server.url, timeout=0.2)
    assert isinstance(background(lambda: hasty.result(job.id)).exception(GIVE_UP), acta.CallTimedOut)


def test_a_connection_outlives_the_deadline_of_its_first_call(queue, skip_time):
    own = acta.Client(timeout=TIMEOUT).queue(queue.name)
    own.enqueue()
    skip_time(TIMEOUT + 1)
    for item in own.items():
        item.succeed()
    assert [job.state for job in queue.find()] == ["succeeded"]
