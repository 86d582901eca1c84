"""Uploads and downloads that are disturbed."""

import asyncio
import io
import os
import threading
from contextlib import closing

import httpx
import pytest
from test_secrets import report

import acta
from support import TIMEOUT, background
from support.proxy import Proxy

CONTENT = os.urandom(3_000_000)
HALF = len(CONTENT) // 2


@pytest.fixture
def wire(own_server):
    with closing(Proxy(own_server.url)) as wire:
        yield wire


@pytest.fixture(params=[acta.Client, acta.AsyncClient])
def kind(request):
    return request.param


def finish(call):
    return asyncio.run(call) if asyncio.iscoroutine(call) else call


def shows_token(error):
    return os.environ["ACTA_TOKEN"] in report(error)


def restart(server):
    server.close()
    server.start()


@pytest.mark.parametrize("event", ["cut", "restart"])
def test_a_transfer_starts_again(own_server, wire, kind, event):
    action = (lambda: restart(own_server)) if event == "restart" else (lambda: None)
    wire.on_sent, wire.on_received = wire.once_after(HALF, action), wire.once_after(HALF, action)
    client, pieces = kind(wire.url), []
    job = finish(client.queue("q").enqueue(attachments={"a": io.BytesIO(CONTENT)}))

    class Stream:
        write = pieces.append

    finish(client.download_to(job.id, "a", Stream()))
    assert (b"".join(pieces) == CONTENT, wire.interruptions) == (True, 2)


def test_a_robots_transfers_ride_out_a_restart(own_server, wire):
    direct = acta.Client(own_server.url)
    job = direct.queue("q").enqueue(attachments={"in": CONTENT})
    wire.on_sent, wire.on_received = (wire.once_after(HALF, lambda: restart(own_server)) for _ in range(2))
    for item in acta.Client(wire.url).queue("q").items(lease=600):
        with item:
            item.attach(item.read_attachment("in"), "out")
    assert (direct.read_attachment(job.id, "out") == CONTENT, wire.interruptions) == (True, 2)


def test_an_upload_whose_response_is_lost_is_stored_once(gateway, gated):
    gateway.drops = lambda _: len(gateway.exchanges) == 1
    gated.enqueue(attachments={"a": b"1"})
    first, second, _ = gateway.exchanges
    assert (first.key, first.response.json()["id"]) == (second.key, second.response.json()["id"])


def test_an_upload_that_the_server_gave_up_on_gets_a_new_key(own_server, wire):
    def spoil(operation, key):
        if operation.startswith("uploads") and not keys:
            keys.append(key)
            url = f"{own_server.url}/queues/transactions/q/uploads?name=a&sha256={'0' * 64}"
            httpx.post(url, headers={"Idempotency-Key": keys[0], "Content-Type": "application/octet-stream"})

    wire.on_request, keys = spoil, []
    assert acta.Client(wire.url).queue("q").enqueue(attachments={"a": b"1"}).created
    assert keys


def test_a_changed_byte_is_noticed_in_both_directions(wire, kind, tmp_path):
    def change(data, _):
        return data.replace(b"xxxx", b"xxxy")

    client = kind(wire.url)
    job = finish(client.queue("q").enqueue(attachments={"a": b"x" * 1000}))
    wire.on_sent = wire.on_received = change
    with pytest.raises(acta.ApiError, match="sha256"):
        finish(client.queue("q").enqueue(attachments={"a": b"x" * 1000}))
    with pytest.raises(acta.BadAttachment, match="digest"):
        finish(client.download(job.id, tmp_path / "in"))
    assert os.listdir(tmp_path / "in") == []


def test_only_an_explicit_timeout_cuts_a_transfer(wire, kind, skip_time):
    """The clock jumps by an hour in the middle of each transfer, and the connection then breaks."""
    wire.on_sent, wire.on_received = (wire.once_after(HALF, lambda: skip_time(3600)) for _ in range(2))
    client = kind(wire.url)
    job = finish(client.queue("q").enqueue(attachments={"a": CONTENT}))
    assert (finish(client.read_attachment(job.id, "a")) == CONTENT, wire.interruptions) == (True, 2)

    done, hasty, (file,) = threading.Event(), kind(wire.url, timeout=0.5), finish(client.attachments(job.id))
    wire.on_sent, wire.on_received = (wire.once_after(HALF, lambda: done.wait(TIMEOUT)) for _ in range(2))
    for call in (
        lambda: hasty.queue("q").enqueue(attachments={"a": CONTENT}),
        lambda: hasty.read_attachment(job.id, file),
    ):
        assert isinstance(background(lambda call=call: finish(call())).exception(TIMEOUT / 2), acta.CallTimedOut)
    done.set()


def test_a_refusal_of_a_large_upload_is_reported_without_the_token(own_server, kind, monkeypatch):
    monkeypatch.setenv("ACTA_TOKEN", own_server.token("reader", "reader"))
    with pytest.raises(acta.ApiError, match="add") as caught:
        finish(kind(own_server.url, retry_for=5).queue("q").enqueue(attachments={"a": io.BytesIO(CONTENT * 15)}))
    assert not shows_token(caught.value)


def test_an_error_inside_a_transfer_does_not_show_the_token(own_server, kind, monkeypatch):
    class Failing(io.BytesIO):
        reads = 0

        def read(self, size):
            self.reads += bool(size)
            return super().read(size) if self.reads < 2 else self.write(b"")

        def write(self, _):
            raise OSError("the disk has failed")

    monkeypatch.setenv("ACTA_TOKEN", own_server.token("admin", "operator"))
    client = kind(own_server.url)
    job = finish(client.queue("q").enqueue(attachments={"a": b"1"}))
    for call in (
        lambda: client.queue("q").enqueue(attachments={"a": Failing(b"1")}),
        lambda: client.download_to(job.id, "a", Failing()),
    ):
        with pytest.raises(OSError, match="the disk has failed") as caught:
            finish(call())
        assert not shows_token(caught.value)
