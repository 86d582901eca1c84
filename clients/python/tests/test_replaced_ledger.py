"""A client that has used a ledger never silently gets another."""

import asyncio
import os
import shutil
import subprocess
import sys
import time
from contextlib import closing

import pytest

import acta
import acta.testing
from acta._transport import private
from support import BINARY, TIMEOUT, Server, background, eventually

ISOLATED = """
import acta, pathlib

queue = acta.Client().queue("plain/q")
worker = acta.Worker(queue, isolation=True)

@worker.task
def replace():
    for file in pathlib.Path().glob("acta.db*"):
        file.unlink()
    try:
        queue.enqueue()
    except acta.ApiError as error:
        print(error.code, flush=True)

if __name__ == "__main__":
    replace.enqueue()
    worker.run()
"""


@pytest.fixture(params=["private", "shared"])
def ledger(request, tmp_path, monkeypatch):
    """A URL, and a function that deletes its ledger."""

    def delete_files():
        for file in tmp_path.glob("acta.db*"):
            file.unlink()

    def restart_empty():
        server.close()
        shutil.rmtree(tmp_path / "ledger")
        server.start()

    monkeypatch.setenv("ACTA_ORCHESTRATOR", BINARY)
    if request.param == "private":
        yield (url := f"sqlite:{tmp_path / 'acta.db'}"), delete_files
        private.private_server(url).stop()
    else:
        with closing(Server(tmp_path / "ledger")) as server:
            yield server.url, restart_empty


def assert_refused(call):
    with pytest.raises(acta.ApiError) as refusal:
        call()
    assert (refusal.value.status, refusal.value.code) == (424, "other-ledger")


def test_only_a_new_client_gets_a_new_ledger(ledger, tmp_path):
    url, delete = ledger
    old, old_async = acta.Client(url).queue("plain/q"), acta.AsyncClient(url).queue("plain/q")
    calls = [lambda: old.enqueue(key="k", unique=True), lambda: asyncio.run(old_async.enqueue(key="k", unique=True))]
    assert [call().created for call in calls] == [True, False]
    delete()
    for call in calls:
        assert_refused(call)
    assert not (tmp_path / "acta.db").exists()
    assert acta.Client(url).queue("plain/q").enqueue(key="k", unique=True).created
    for call in calls:
        assert_refused(call)


def test_a_deleted_ledger_is_reported_only_once_it_is_needed(tmp_path, monkeypatch, caplog):
    monkeypatch.setenv("ACTA_ORCHESTRATOR", BINARY)
    with acta.Client(url := f"sqlite:{tmp_path / 'acta.db'}") as client:
        client.queue("plain/q").enqueue()
    for file in tmp_path.glob("acta.db*"):
        file.unlink()
    time.sleep(1.5)
    assert caplog.messages == []
    with acta.Client(url) as client:
        client.queue("plain/q").enqueue()
    eventually(lambda: "deleted or replaced" in caplog.text)
    private.private_server(url).stop()


def test_a_worker_stops(ledger):
    url, delete = ledger
    queue, handled = acta.Client(url).queue("plain/q"), []
    worker = acta.Worker(queue)
    worker.handler(lambda item: handled.append(item.id))
    queue.enqueue()
    working = background(worker.run)
    try:
        eventually(lambda: handled)
        delete()
        assert_refused(lambda: working.result(TIMEOUT))
    finally:
        worker.stop()


def test_a_forked_process_keeps_the_ledger(ledger):
    url, delete = ledger
    client = acta.Client(url)
    client.schedules()
    delete()
    if (child := os.fork()) == 0:
        try:
            assert_refused(client.schedules)
            os._exit(0)
        finally:
            os._exit(1)
    assert os.waitpid(child, 0)[1] == 0


def test_an_isolated_handler_keeps_its_workers_ledger(tmp_path):
    (tmp_path / "app.py").write_text(ISOLATED)
    environment = os.environ | {"ACTA_URL": "sqlite:acta.db", "ACTA_ORCHESTRATOR": BINARY}
    done = subprocess.run(
        [sys.executable, "app.py"], cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=TIMEOUT
    )
    assert (done.stdout, done.returncode) == ("other-ledger\n", 1), done.stderr
    assert not (tmp_path / "acta.db").exists()


def test_the_kit_gives_a_long_lived_client_a_ledger_for_each_test(ledger):
    client = acta.Client(ledger[0])
    queue = client.queue("plain/q")
    queue.enqueue(key="k", unique=True)
    for _ in range(2):
        with acta.testing.Server() as kit:
            kit._take_over_clients() if ledger[0].startswith("sqlite") else kit.attach(client)
            assert queue.enqueue(key="k", unique=True).created
    assert not queue.enqueue(key="k", unique=True).created
