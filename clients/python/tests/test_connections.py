"""What gateways may do with a client's connection. The server here sends the bytes that a test gives it."""

import asyncio
import gzip
import json
import queue
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from http.client import parse_headers

import pytest

import acta
from acta._model.request import Request
from support import TIMEOUT, background, eventually

BODY = b'{"items":[{"id":"j1","created":true}]}'
ZIPPED = gzip.compress(BODY)
OK = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n"


def sized(head=OK, body=BODY):
    return b"%bContent-Length: %d\r\n\r\n%b" % (head, len(body), body)


def chunks(body):
    return b"A;note=1\r\n%b\r\n%x\r\n%b\r\n0\r\n" % (body[:10], len(body) - 10, body[10:])


class Scripted:
    def __init__(self, listener):
        self.url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        # Takes a request's target, and returns the parts to send.
        self.answer = lambda _: [sized()]
        self.hangs_up, self.reads_body = False, True
        self.requests, self.accepted, self.ended = [], [], []
        background(lambda: self._accept(listener))

    def _accept(self, listener):
        with suppress(OSError):
            while True:
                connection = listener.accept()[0]
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self.accepted.append(connection)
                background(lambda connection=connection: self._serve(connection))

    def _serve(self, connection):
        with suppress(OSError), connection, connection.makefile("rb") as reader:
            while line := reader.readline():
                self.requests.append(headers := parse_headers(reader))
                if self.reads_body:
                    reader.read(int(headers.get("content-length", 0)))
                for part in self.answer(line.split()[1].decode()):
                    connection.sendall(part)
                if self.hangs_up:
                    break
        self.ended.append(connection)


@pytest.fixture
def listen():
    with ExitStack() as stack:
        yield lambda: Scripted(stack.enter_context(socket.create_server(("127.0.0.1", 0))))


@pytest.fixture
def peer(listen):
    return listen()


@pytest.fixture
def client(peer, monkeypatch):
    """It makes one attempt, so no retry hides a fault. A stall of the machine ends none of its connections."""
    monkeypatch.setattr("acta._transport.flight._KEEP_ALIVE", TIMEOUT)
    with acta.Client(peer.url, retry_for=0) as client:
        yield client


def trickle(answer):
    for byte in answer:
        yield bytes([byte])
        time.sleep(0.0005)


REUSABLE = {
    "sized": sized(),
    "chunked": CHUNKED + b"\r\n" + chunks(BODY) + b"\r\n",
    "trailers": CHUNKED + b"\r\n" + chunks(BODY) + b"Server-Timing: a\r\nX: b\r\n\r\n",
    "chunked despite a length": CHUNKED + b"Content-Length: 3\r\n\r\n" + chunks(BODY) + b"\r\n",
    "compressed": sized(OK + b"Content-Encoding: gzip\r\n", ZIPPED),
    "compressed and chunked": CHUNKED + b"content-encoding: gzip\r\n\r\n" + chunks(ZIPPED) + b"\r\n",
    "interim answers": b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: <a>\r\n\r\n" + sized(),
    "no reason": sized().replace(b" OK", b""),
    "bare line feeds": sized().replace(b"\r", b""),
    "folded header": sized(b"HTTP/1.1 200 OK\r\nContent-Type:\r\n\tapplication/json\r\nEmpty:\r\n"),
    "repeated length": sized(OK + b"content-length: %d\r\n" % len(BODY)),
}


@pytest.mark.parametrize("is_slow", [False, True])
@pytest.mark.parametrize("form", REUSABLE)
def test_a_connection_is_used_again_after_a_complete_answer(peer, client, form, is_slow):
    peer.answer = lambda _: trickle(REUSABLE[form]) if is_slow else [REUSABLE[form]]
    assert [client.queue("q").enqueue().id for _ in range(2)] == ["j1", "j1"]
    assert len(peer.accepted) == 1


def test_an_answer_without_content_ends_with_its_head(peer, client):
    peer.answer = lambda _: [b"HTTP/1.1 204 No Content\r\n\r\n"]
    client.cancel("j1")
    client.cancel("j2")
    assert (len(peer.requests), len(peer.accepted)) == (2, 1)


FINAL = {
    "announced": sized(OK + b"Connection: Close\r\n"),
    "HTTP/1.0": sized().replace(b"1.1", b"1.0"),
}


@pytest.mark.parametrize("form", FINAL)
def test_the_client_closes_a_connection_that_it_cannot_use_again(peer, client, form):
    peer.answer = lambda _: [FINAL[form]]
    assert [client.queue("q").enqueue().id for _ in range(2)] == ["j1", "j1"]
    eventually(lambda: len(peer.ended) == 2)


@pytest.mark.parametrize("answer", [sized(), OK + b"\r\n" + BODY], ids=["while idle", "to end the body"])
def test_a_connection_that_the_server_has_closed_costs_no_attempt(peer, client, answer):
    peer.answer, peer.hangs_up = lambda _: [answer], True
    assert client.queue("q").enqueue().id == "j1"
    eventually(lambda: peer.ended)
    assert client.queue("q").enqueue().id == "j1"


BROKEN = {
    "nothing": (b"", "without response"),
    "half a head": (OK, "in the middle of its response"),
    "half a body": (sized()[:-1], "IncompleteRead"),
    "half a body without a length": (OK + b"\r\n" + BODY[:-1], "ended early"),
    "no last chunk": (CHUNKED + b"\r\n" + chunks(BODY)[:-3], "IncompleteRead"),
    "another protocol": (b"SSH-2.0-OpenSSH\r\n", "BadStatusLine"),
    "status": (sized().replace(b"200", b"2x0"), "BadStatusLine"),
    "endless head": (OK + b"X: y\r\n" * 50_000, "more than 100 headers"),
    "negative length": (OK + b"Content-Length: -1\r\n\r\n", "ended early"),
    "two lengths": (sized(OK + b"Content-Length: 3\r\n"), "multiple unmatching values"),
    "coding": (OK + b"Transfer-Encoding: gzip\r\n\r\n", "ended early"),
    "chunk size": (CHUNKED + b"\r\n-1\r\n", "IncompleteRead"),
    "long chunk": (CHUNKED + b"\r\n1\r\nab\r\n0\r\n\r\n", "IncompleteRead"),
}


@pytest.mark.parametrize("fault", BROKEN)
def test_a_broken_answer_leaves_the_outcome_unknown(peer, client, fault):
    answer, message = BROKEN[fault]
    peer.answer, peer.hangs_up, request = lambda _: [answer], True, Request("POST", "/a", {})
    with pytest.raises(acta.Unavailable, match=message):
        client._http.call(request)
    assert request.is_in_doubt
    assert len(peer.requests) == 1


def test_a_request_without_a_connection_was_never_sent():
    request = Request("POST", "/a", {})
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        with pytest.raises(acta.Unavailable, match="ConnectError"):
            acta.Client(f"http://127.0.0.1:{unused.getsockname()[1]}", retry_for=0)._http.call(request)
    assert not request.is_in_doubt


def test_a_late_answer_does_not_reach_the_next_call(peer, client):
    def stall(_):
        yield sized()[:-5]
        resumed.wait(TIMEOUT)
        yield sized()[-5:]

    peer.answer, resumed, client._http.timeout = stall, threading.Event(), 0.2
    with pytest.raises(acta.CallTimedOut):
        client.queue("q").enqueue()
    eventually(lambda: peer.requests)
    peer.answer, client._http.timeout = lambda _: [sized().replace(b"j1", b"j2")], None
    resumed.set()
    assert client.queue("q").enqueue().id == "j2"


def test_a_refusal_is_read_although_the_request_was_cut_short(peer, client):
    peer.answer = lambda _: [sized(b"HTTP/1.1 413 Too Large\r\n", b"")]
    peer.hangs_up, peer.reads_body = True, False
    with pytest.raises(acta.ApiError, match="HTTP 413"):
        client.queue("q").enqueue("x" * 30_000_000)


def test_a_redirect_is_not_followed(peer, client):
    peer.answer = lambda _: [sized(b"HTTP/1.1 307 Moved\r\nLocation: /elsewhere\r\n", b"")]
    with pytest.raises(acta.ApiError, match="HTTP 307"):
        client.queue("q").enqueue()
    assert len(peer.requests) == 1


def test_a_gateway_gets_its_cookie_back(peer, client):
    peer.answer = lambda _: [sized(OK + b"Set-Cookie: route=b; Path=/\r\n")]
    for _ in range(2):
        client.queue("q").enqueue()
    assert [headers["cookie"] for headers in peer.requests] == [None, "route=b"]


def test_only_an_answer_with_a_cookie_reaches_the_jar(peer, client, monkeypatch):
    answers, seen = [sized(), sized(OK + b"Set-Cookie: route=b\r\n"), sized()], []
    peer.answer = lambda _: [answers.pop(0)]
    monkeypatch.setattr("http.cookiejar.CookieJar.extract_cookies", lambda *_: seen.append(len(peer.requests)))
    for _ in range(3):
        client.queue("q").enqueue()
    assert seen == [2]


@pytest.mark.parametrize("value", ["a\r\nX: b", "a\nb", "a\rb"])
def test_a_header_with_a_line_break_is_refused(peer, client, value):
    with pytest.raises(ValueError, match="Invalid header value"):
        client._http.call(Request("GET", "/a", headers={"Note": value}))
    assert peer.requests == []


def test_each_thread_gets_its_own_answers(peer, client):
    peer.answer = lambda target: [sized(body=json.dumps(target).encode())]
    paths = [f"/{number}" for number in range(400)]
    with ThreadPoolExecutor(8) as pool:
        assert list(pool.map(lambda path: client._http.call(Request("GET", path)), paths)) == paths
    assert len(peer.accepted) <= 8


def test_an_idle_connection_is_not_used_for_ever(peer, client, skip_time):
    """A firewall may have dropped it in silence."""
    client.queue("q").enqueue()
    skip_time(TIMEOUT + 1)
    client.queue("q").enqueue()
    eventually(lambda: len(peer.ended) == 1)
    assert len(peer.accepted) == 2


def test_the_connections_of_a_burst_expire_while_one_stays_in_use(peer, client, skip_time):
    def together(_):
        burst.wait(TIMEOUT)
        return [sized()]

    burst, peer.answer = threading.Barrier(3), together
    for call in [background(lambda: client._http.call(Request("GET", "/a"))) for _ in range(3)]:
        call.result(TIMEOUT)
    peer.answer = lambda _: [sized()]
    for _ in range(2):
        skip_time(0.6 * TIMEOUT)
        client.queue("q").enqueue()
    eventually(lambda: len(peer.ended) == 2)
    assert len(peer.accepted) == 3


def test_closing_a_client_leaves_no_connection_to_the_garbage_collector(peer, client):
    client.queue("q").enqueue()
    manager = client._http.connections._pools._manager.get()[1]
    kept = [manager.pools[key] for key in manager.pools.keys()]  # noqa: SIM118
    client.close()
    eventually(lambda: len(peer.ended) == len(kept) == 1)


def test_a_cancelled_coroutine_hangs_up(peer):
    async def main():
        call = asyncio.create_task(acta.AsyncClient(peer.url).retry("j1"))  # It would wait for two minutes.
        await asyncio.to_thread(eventually, lambda: peer.requests)
        call.cancel()

    peer.answer = lambda _: []
    asyncio.run(main())
    eventually(lambda: peer.ended)
    assert len(peer.requests) == 1


def test_a_signal_handler_may_call_while_its_thread_is_inside_the_pool(peer, client, monkeypatch):
    def take_in_a_handler(pool):
        monkeypatch.undo()
        added.append(client.queue("q").enqueue())
        return take(pool)

    take, added = queue.LifoQueue._get, []
    monkeypatch.setattr(queue.LifoQueue, "_get", take_in_a_handler)
    added.append(background(client.queue("q").enqueue).result(TIMEOUT))
    assert len(added) == len(peer.requests) == 2


def test_a_connection_serves_only_its_own_server(peer, client, listen):
    """A private server gets another port when it restarts."""
    client.queue("q").enqueue()
    client._http.endpoint.url = (other := listen()).url
    client.queue("q").enqueue()
    assert (len(peer.requests), len(other.requests)) == (1, 1)


def test_closing_a_client_ends_its_connections(peer, client):
    client.queue("q").enqueue()
    client.close()
    eventually(lambda: len(peer.ended) == 1)
    with pytest.raises(RuntimeError, match="closed"):
        client.queue("q").enqueue()
