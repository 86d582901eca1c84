import os
import time
import uuid
from contextlib import closing
from functools import partial

import pytest

import acta
import acta.testing
import robots
from acta._transport import private
from acta._worker.signs import Signs
from deploys import App
from support import BINARY, TIMEOUT, Server, restore_signals, servers_of
from support.proxy import Proxy
from tls import TlsServer


def pytest_configure():
    restore_signals()


@pytest.hookimpl(wrapper=True)
def pytest_report_to_serializable():
    """pytest-xdist cannot send a report that has a lone surrogate, which some tests log."""
    return escape_surrogates((yield))


def escape_surrogates(value):
    if isinstance(value, dict):
        return {name: escape_surrogates(member) for name, member in value.items()}
    if isinstance(value, list | tuple):
        return type(value)(map(escape_surrogates, value))
    return value.encode(errors="backslashreplace").decode() if isinstance(value, str) else value


@pytest.fixture(scope="session")
def server(tmp_path_factory):
    with closing(Server(tmp_path_factory.mktemp("ledger"))) as server:
        yield server


@pytest.fixture
def own_server(tmp_path):
    with closing(Server(tmp_path / "ledger")) as server:
        yield server


@pytest.fixture(autouse=True)
def environment(server, monkeypatch):
    for name in list(os.environ):
        if name.startswith(("ACTA_", "RC_")):
            monkeypatch.delenv(name)
    # Without its bytecode cache, Robocorp spends seconds of every run on instrumenting the same modules.
    monkeypatch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
    monkeypatch.setenv("ACTA_URL", server.url)
    monkeypatch.setenv("no_proxy", "127.0.0.1," + os.environ.get("no_proxy", os.environ.get("NO_PROXY", "")))


@pytest.fixture
def frequent_heartbeats(monkeypatch):
    """Robots hear of a cancel soon. A short lease would do that too, but it expires on a machine that stalls."""
    monkeypatch.setattr("acta._worker.queue_worker._MAX_HEARTBEAT_INTERVAL", 0.1)


@pytest.fixture
def skip_time(monkeypatch):
    """A function that moves the clock of calls' deadlines forward by some seconds."""
    skipped = []
    for module in (
        "_transport.attempts",
        "_transport.flight",
        "_transport.pools",
        "_transport.turns",
        "_producing.following",
    ):
        monkeypatch.setattr(f"acta.{module}.monotonic", lambda: time.monotonic() + sum(skipped))
    return skipped.append


@pytest.fixture
def kit(monkeypatch):
    """A server of the test kit, with a clock of its own."""
    monkeypatch.setenv("ACTA_ORCHESTRATOR", str(BINARY))
    with acta.testing.Server() as server:
        yield server


@pytest.fixture
def clocked(kit, client, monkeypatch):
    """The URL of a server with a test clock, which `client` and all later clients use."""
    kit.attach(client)
    monkeypatch.setenv("ACTA_URL", kit.url)
    return kit.url


@pytest.fixture
def app(kit):
    with acta.Client(kit.url) as client:
        yield App(kit, client)


@pytest.fixture
def client():
    with acta.Client() as client:
        yield client


@pytest.fixture
def queue(client):
    return client.queue(f"q{uuid.uuid4().hex[:12]}")


@pytest.fixture
def plain(client):
    return client.queue(f"plain/q{uuid.uuid4().hex[:12]}")


@pytest.fixture(scope="session")
def ledger_id(server):
    with acta.Client(server.url) as client:
        client.schedules()
        return client._http.endpoint.ledger_id


@pytest.fixture
def proxy(server, ledger_id):
    with closing(Proxy(server.url)) as proxy:
        # An earlier test may have killed a worker of this ledger. A report of that would be a request too many.
        signs = Signs(ledger_id)
        for worker in signs.dead():
            signs.take_down(worker)
        yield proxy


@pytest.fixture
def proxied(proxy, queue):
    with acta.Client(proxy.url) as client:
        yield client.queue(queue.name)


@pytest.fixture
def gateway(proxy):
    return proxy


@pytest.fixture
def gated(proxied):
    return proxied


@pytest.fixture
def tls_server(tmp_path):
    with closing(TlsServer(tmp_path)) as server:
        yield server


@pytest.fixture(params=[robots.loop, robots.worker, robots.robocorp])
def drain(request, monkeypatch):
    return partial(request.param, monkeypatch)


@pytest.fixture
def punctual(monkeypatch, frequent_heartbeats):
    """A stall of the machine excuses no timeout."""
    monkeypatch.setattr("acta._worker.attempt.Attempt.frozen", 0)
    monkeypatch.setattr("acta._runtime.contact._SILENCE", TIMEOUT)


@pytest.fixture
def started(environment, monkeypatch):
    """A function that lists the private servers which this test has started."""
    monkeypatch.setenv("ACTA_ORCHESTRATOR", BINARY)
    before = set(servers_of(os.getpid()))

    def started():
        return sorted(set(servers_of(os.getpid())) - before)

    yield started
    # Not by a signal, whose warning would appear in the next test's log.
    for server in list(private._servers.values()):
        server.stop()
