import asyncio
import os
import signal
import sys
import threading
import traceback
from collections.abc import Iterable

import pytest
from robocorp.log import iter_decoded_log_format_from_stream

import acta
from acta._transport.launcher import Address
from acta._transport.urls import SecretUrl
from support import run


@pytest.fixture(autouse=True)
def token(monkeypatch):
    monkeypatch.setenv("ACTA_TOKEN", "acta_" + os.urandom(16).hex())


def report(error):
    """What an error reporter shows: the variables of every frame, through the whole chain."""
    text = ""
    while error:
        text += "".join(traceback.TracebackException.from_exception(error, capture_locals=True).format())
        error = error.__cause__ or error.__context__
    return text


def interrupted(gateway):
    gateway.on_first("items", lambda: signal.pthread_kill(threading.main_thread().ident, signal.SIGINT), drop=True)
    acta.Client(gateway.url).queue("q").enqueue()


def down(gateway):
    gateway.drops = lambda _: True
    return gateway.url


MISTAKES = {
    "no scheme": lambda _: acta.Client("localhost:7878", os.environ["ACTA_TOKEN"]),
    "swapped": lambda _: acta.Client(os.environ["ACTA_TOKEN"], "http://localhost"),
    "bad port": lambda _: acta.AsyncClient("http://localhost:x"),
    "bad token": lambda _: acta.Client(token=os.environ["ACTA_TOKEN"] + "\n\xe9"),
    "bad option": lambda _: acta.Client(token=os.environ["ACTA_TOKEN"], retry_for=-1),
    "bad CA": lambda _: acta.Client(token=os.environ["ACTA_TOKEN"], verify="absent.pem"),
    "refused": lambda _: acta.Client().job("absent"),
    "down": lambda gateway: acta.Client(down(gateway), retry_for=0).job("j1"),
    "down, async": lambda gateway: asyncio.run(acta.AsyncClient(down(gateway), retry_for=0).job("j1")),
    "interrupted": interrupted,
}


@pytest.mark.parametrize("mistake", MISTAKES)
def test_no_traceback_shows_the_token(gateway, mistake):
    with pytest.raises((ValueError, OSError, acta.ActaError, KeyboardInterrupt)) as caught:
        MISTAKES[mistake](gateway)
    shown = report(caught.value)
    assert os.environ["ACTA_TOKEN"] not in shown


def test_a_reporter_that_prints_the_members_of_tuples_finds_no_secret():
    assert "zqzq" not in repr([*SecretUrl.parse("http://user:zqzq@zqzq/zqzq")])
    assert not isinstance(Address("http://127.0.0.1", "zqzq"), Iterable)


@pytest.mark.parametrize("has_scheme", [True, False])
def test_a_robots_log_does_not_show_the_token(server, queue, tmp_path, has_scheme):
    (tmp_path / "tasks.py").write_text(
        "from robocorp import tasks, workitems\n@tasks.task\ndef work():\n    workitems.outputs.create({})\n    1 / 0\n"
    )
    output = run(
        *(sys.executable, "-m", "robocorp.tasks", "run", "tasks.py"),
        cwd=tmp_path,
        status=1,
        RC_WORKITEM_ADAPTER="acta.robocorp.ActaAdapter",
        ACTA_OUTPUT_QUEUE=queue.name,
        ACTA_URL=server.url if has_scheme else server.url.removeprefix("http://"),
    )
    with (tmp_path / "output/output.robolog").open() as log:
        logged = str(list(iter_decoded_log_format_from_stream(log)))
    assert ("ZeroDivisionError" if has_scheme else "ACTA_URL must start with") in logged
    assert os.environ["ACTA_TOKEN"] not in output + logged


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_loopback_requests_bypass_a_proxy(server, proxy, monkeypatch, host):
    monkeypatch.delenv("no_proxy")
    monkeypatch.delenv("NO_PROXY", raising=False)
    for name in ("http_proxy", "HTTP_PROXY", "ALL_PROXY"):
        monkeypatch.setenv(name, proxy.url)
    url = server.url.replace("127.0.0.1", host)
    acta.Client(url).queue("q").enqueue()
    asyncio.run(acta.AsyncClient(url).queue("q").enqueue())
    assert proxy.operations == []
    proxy.blocked = {"items"}
    with pytest.raises(acta.Unavailable):
        acta.Client("http://acta.invalid", retry_for=0).queue("q").enqueue()
    assert proxy.operations == ["items"]
