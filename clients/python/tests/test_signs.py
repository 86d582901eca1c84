"""A refusal proves a worker's death only if the probe was of its socket's type."""

import errno
import socket
import uuid
from contextlib import ExitStack

import pytest

from acta._worker.signs import Signs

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


def test_the_file_beside_a_node_workers_sign_goes_with_it(signs):
    path = signs._paths(WORKER)[0]
    with socket.socket(socket.AF_UNIX) as held:
        held.bind(str(path))
    path.with_suffix(".stream").touch()
    assert signs.dead() == {WORKER}
    signs.take_down(WORKER)
    assert list(path.parent.glob(f"{path.name}*")) == []
