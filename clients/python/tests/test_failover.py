"""After a failover behind a TCP forwarder, a connection stays open but never answers."""

import socket

import pytest

from acta._transport.attempts import Attempts

ABOUT_30_S = 31


@pytest.fixture
def silence(monkeypatch):
    """Sends attempts at a route to a silent socket. Returns how long each would have waited, without waiting."""

    def begin(route, count=1):
        def divert(self):
            exchange = real(self)
            if route in exchange.url and len(waits) < count:
                waits.append(exchange.patience)
                exchange.url, exchange.patience = f"http://127.0.0.1:{listener.getsockname()[1]}", 0.01
            return exchange

        monkeypatch.setattr(Attempts, "next", divert)
        return waits

    real, waits = Attempts.next, []
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield begin


@pytest.mark.parametrize("route", ["/uploads", "/items", "/claim", "/attachments/", "/logs", "/children", "/settle"])
def test_each_request_of_a_job_replaces_a_silent_connection(client, queue, silence, route):
    waits, job = silence(route), queue.enqueue(attachments={"a": b"1"})
    for item in queue.items():
        with item:
            item.log(item.read_attachment("a").decode())
            item.spawn("more", [{}], queue="plain/unread", detached=True)
    assert client.job(job.id).state == "succeeded"
    assert max(waits) < ABOUT_30_S


def test_a_long_outage_does_not_slow_down_the_wait_for_a_result(client, queue, silence):
    job = queue.enqueue()
    for item in queue.items():
        item.succeed(1)
    waits = silence("/jobs/", count=4)
    assert client.result(job.id, timeout=3600) == 1
    assert max(waits) < ABOUT_30_S
