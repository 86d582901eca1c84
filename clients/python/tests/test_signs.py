"""How signs of life are named and read. A refusal proves a death only if the probe was of its socket's type."""

import errno
import socket
import sys
import uuid
from base64 import b64encode
from contextlib import ExitStack, closing
from hashlib import sha256
from pathlib import Path

import pytest

import acta
from acta._runtime.signs import folders
from acta._worker.signs import Signs
from support import TIMEOUT, background, eventually, run
from support.proxy import Proxy

WORKER = "0123456789abc"


class GvisorSocket(socket.socket):
    def connect(self, address):
        try:
            super().connect(address)
        except OSError as error:
            raise ConnectionRefusedError if error.errno == errno.EPROTOTYPE else error from None


@pytest.fixture(params=[socket.socket, GvisorSocket], ids=["linux", "gvisor"])
def signs(request, monkeypatch):
    monkeypatch.setattr(socket, "socket", request.param)
    signs = Signs(uuid.uuid4().hex)
    yield signs
    signs.close(WORKER)


def test_a_node_worker_is_dead_only_once_its_socket_is_closed(signs):
    path = signs._paths(WORKER)[0]
    with socket.socket(socket.AF_UNIX) as held:
        held.bind(str(path))
        held.listen(1)
        # Nothing accepts, so the later probes find the backlog full.
        assert [signs.dead() for _ in range(5)] == [set()] * 5
    assert signs.dead() == {WORKER}


def test_a_python_worker_is_dead_only_once_its_socket_is_closed(signs):
    signs.put_up(WORKER)
    with ExitStack() as stack:
        for held in signs._held:
            stack.enter_context(held)
        assert signs.dead() == set()
    assert signs.dead() == {WORKER}


def test_a_python_worker_tells_node_to_trust_a_refusal_except_under_gvisor(signs):
    signs.put_up(WORKER)
    path = signs._paths(WORKER)[0]
    assert path.with_suffix(".stream").exists() == (socket.socket is not GvisorSocket)
    signs.close(WORKER)
    assert list(path.parent.glob(f"{path.name}*")) == []


def test_the_file_beside_a_node_workers_sign_goes_with_it(signs):
    path = signs._paths(WORKER)[0]
    with socket.socket(socket.AF_UNIX) as held:
        held.bind(str(path))
    path.with_suffix(".stream").touch()
    assert signs.dead() == {WORKER}
    signs.take_down(WORKER)
    assert list(path.parent.glob(f"{path.name}*")) == []


def signs_of(place):
    machine = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    return list(Path(folders()[-1]).glob(sha256(f"{machine} {place}".encode()).hexdigest()[:16] + "-" + "?" * 13))


@pytest.mark.parametrize("credentials", ["none", "token", "url"])
def test_a_sign_is_named_by_the_ledger_and_the_token_and_is_up_at_the_first_claim(own_server, credentials):
    token = own_server.token("admin", "operator") if credentials != "none" else None
    ledger = (probe := acta.Client(own_server.url, token)).schedules() or probe._http.endpoint.ledger_id
    with closing(Proxy(own_server.url)) as proxy:
        url, place, found = proxy.url, f"{ledger} {token}" if token else ledger, []
        if credentials == "url":  # The gateway puts a token in their place.
            url, place = url.replace("//", "//a:b@"), f"{ledger} Basic {b64encode(b'a:b').decode()}"
            proxy.upstream.auth = lambda request: (
                request.headers.update({"Authorization": f"Bearer {token}"}) or request
            )
        proxy.on_request = lambda operation, _: operation == "claim" and found.append(len(signs_of(place)))
        assert list(acta.Client(url, f" {token}\n" if credentials == "token" else None).queue("q").items()) == []
        assert (found, proxy.seen("deaths"), signs_of(place)) == ([1], [], [])


DIES = """
import acta, os
for item in acta.Client().queue("plain/q").items(lease=600):
    os._exit(0)
"""


@pytest.mark.parametrize("knows_ledger", [False, True])
def test_a_worker_that_starts_during_an_outage_finds_its_predecessors_job(own_server, caplog, knows_ledger):
    job = acta.Client(own_server.url).queue("plain/q").enqueue(max_attempts=3)
    run(sys.executable, "-c", DIES, ACTA_URL=own_server.url)
    client = acta.Client(own_server.url.replace("127.0.0.1", "localhost"))
    if knows_ledger:
        client.job(job.id)
    own_server.close()
    worker = acta.Worker(client.queue("plain/q"))
    worker.handler(lambda _: "resumed")
    running = background(lambda: worker.run(wait=0))
    eventually(lambda: "retrying" in caplog.text)
    own_server.start()
    running.result(TIMEOUT)
    assert client.job(job.id).output == "resumed"
