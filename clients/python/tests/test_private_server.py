"""A client with a database URL, in this process. test_private_lifetime.py has the programs that start and end."""

import asyncio
import gc
import gzip
import json
import os
import pickle
import signal
import sqlite3
import subprocess
import sys
import tarfile
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import httpx
import psycopg
import pytest

import acta
from databases import database, execute
from support import BINARY, REPOSITORY, TIMEOUT, eventually, run
from support.postgres import program

CONNECTIONS = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name ~ '^acta'"

pytestmark = pytest.mark.usefixtures("started")


@pytest.fixture
def sqlite(tmp_path):
    return f"sqlite:{tmp_path / 'acta.db'}"


@pytest.fixture
def postgres():
    with database("postgres", None) as url:
        yield url


def run_job(client):
    worker = acta.Worker(client.queue("plain/q"))
    worker.handler("double")(lambda item: item.step("double", lambda: item.payload * 2))
    added = client.queue("plain/q").enqueue(21, name="double")
    worker.run(wait=0)
    return client.result(added.id, 0)


@pytest.mark.parametrize("scheme", ["sqlite", "file", "postgresql+psycopg"])
def test_a_job_runs_and_the_command_line_finds_it_under_the_same_setting(request, tmp_path, monkeypatch, scheme):
    url = f"{scheme}:ledger"
    if scheme.startswith("postgres"):
        url = request.getfixturevalue("postgres").replace("postgres:", f"{scheme}:", 1)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ACTA_URL", url)
    assert run_job(acta.Client()) == 42
    assert json.loads(run(BINARY, "jobs", "list", "--json"))["output"] == 42


def test_it_starts_at_the_first_call_and_once_for_all_clients(sqlite, started):
    clients = [acta.Client(sqlite) for _ in range(8)]
    assert started() == []
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda client: client.queue("plain/q").enqueue(), clients))
    asyncio.run(acta.AsyncClient(sqlite).queue("plain/q").enqueue())
    (first,) = started()
    while clients:
        clients.pop().close()
    gc.collect()
    assert len(list(acta.Client(sqlite).queue("plain/q").find())) == 9
    assert started() == [first]


def test_the_servers_of_forgotten_clients_end(tmp_path, started):
    for number in range(3):
        acta.Client(f"sqlite:{tmp_path}/{number}.db").schedules()
    gc.collect()
    eventually(lambda: len(started()) == 1)


def test_a_relative_path_starts_where_the_client_was_created(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    client = acta.Client("sqlite:acta.db")
    (tmp_path / "other").mkdir()
    monkeypatch.chdir("other")
    client.queue("plain/q").enqueue()
    assert list(tmp_path.rglob("acta.db")) == [tmp_path / "acta.db"]


def test_kills_lose_no_job_and_add_none_twice(sqlite, started, caplog):
    queue = acta.Client(sqlite).queue("plain/q")
    with ThreadPoolExecutor(4) as threads:
        added = [threads.submit(queue.enqueue, number) for number in range(200)]
        for number in 20, 80, 140:
            added[number].result()
            os.kill(eventually(started)[0], signal.SIGKILL)
    assert sorted(job.payload for job in queue.find()) == list(range(200))
    assert {each.result().id for each in added} == {job.id for job in queue.find()}
    assert "the private server was killed by signal 9" in caplog.text


def test_a_call_that_cannot_be_repeated_reaches_the_replacement(sqlite, started):
    client = acta.Client(sqlite)
    added = client.queue("plain/q").enqueue()
    os.kill(started()[0], signal.SIGKILL)
    eventually(lambda: client._http.endpoint.private._process.get().has_ended)
    client.cancel(added.id)
    assert client.job(added.id).state == "cancelled"


def test_nobody_else_can_use_it_or_read_the_password(postgres, started, sqlite):
    client = acta.Client(postgres.replace("@", ":zqzq@"))
    client.queue("plain/q").enqueue()
    address = client._http.endpoint.private.address(TIMEOUT)
    assert address.url.startswith("http://127.0.0.1:")
    for path in "/jobs", "/healthz", "/", "/remote/1/format":
        for headers in {}, {"Authorization": "Bearer wrong"}:
            assert httpx.get(address.url + path, headers=headers, trust_env=False).status_code == 401
    (pid,) = started()
    for secret in b"zqzq", address.token.encode():
        assert secret not in Path(f"/proc/{pid}/cmdline").read_bytes() + Path(f"/proc/{pid}/environ").read_bytes()


def test_the_tokens_of_the_ledger_do_not_apply(sqlite):
    run(BINARY, "tokens", "create", "admin", "--role", "operator", ACTA_URL=sqlite)
    client = acta.Client(sqlite, token="ignored")
    added = client.queue("plain/q").enqueue()
    client.cancel(added.id)
    assert '"actor":"application"' in run(BINARY, "jobs", "history", added.id, "--json", ACTA_URL=sqlite)


@pytest.mark.parametrize(
    ("url", "advice"),
    [
        ("sqlite:///acta.db", "write sqlite:acta.db for a relative path"),
        ("sqlite::memory:", "name a file"),
        ("sqlite:/dev/null/acta.db", "/dev/null"),
        ("postgres://u:zqzq@127.0.0.1:none/d", "the port is not a number"),
        (None, 'role "nobody" does not exist'),
    ],
)
def test_a_lasting_fault_is_raised_at_once_and_without_the_password(request, url, advice):
    client = acta.Client(url or request.getfixturevalue("postgres").replace("//postgres@", "//nobody:zqzq@"))
    with pytest.raises(acta.ApiError, match=advice) as raised:
        client.queue("plain/q").enqueue()
    assert raised.value.code == "misconfigured"
    report = traceback.TracebackException(raised.type, raised.value, raised.tb.tb_next, capture_locals=True)
    assert "zqzq" not in "".join(report.format())


def test_an_outage_is_logged_and_retried(caplog, tmp_path):
    client = acta.Client(f"postgres:///d?host={tmp_path}", retry_for=0)
    with pytest.raises(acta.Unavailable, match="error connecting to server"):
        client.queue("plain/q").enqueue()
    eventually(lambda: "private server: the ledger failed a request" in caplog.text)


@pytest.mark.parametrize(
    ("script", "advice"),
    [
        (None, "was not found; install the wheel"),
        ("exit 2", "of an earlier release"),
        ("echo no glibc; exit 1", "glibc"),
    ],
)
def test_a_missing_or_older_binary_says_what_to_install(sqlite, tmp_path, monkeypatch, script, advice):
    binary = tmp_path / "orchestrator"
    if script:
        binary.write_text(f"#!/bin/sh\n{script}\n")
        binary.chmod(0o755)
    monkeypatch.setenv("ACTA_ORCHESTRATOR", str(binary))
    for call in acta.Client(sqlite).schedules, lambda: asyncio.run(acta.AsyncClient(sqlite).schedules()):
        with pytest.raises(acta.ActaError, match=advice) as raised:
            call()
        assert not isinstance(raised.value, acta.Unavailable)


def test_a_binary_of_another_release_says_so(sqlite, monkeypatch, caplog):
    monkeypatch.setattr("acta._transport.private.__version__", "9.9.9")
    assert acta.Client(sqlite).schedules() == []
    assert f"the client is of release 9.9.9, but {os.path.realpath(BINARY)} is of {acta.__version__}" in caplog.text


def test_a_pickled_endpoint_shares_the_server_of_its_process(sqlite):
    endpoint = acta.Client(sqlite)._http.endpoint
    assert pickle.loads(pickle.dumps(endpoint)).private is endpoint.private


def test_an_enqueue_in_a_transaction_starts_a_server_only_to_create_the_ledger(postgres, started):
    async def stage_async():
        async with await psycopg.AsyncConnection.connect(postgres) as connection:
            return await acta.AsyncClient(postgres).queue("plain/q").enqueue_in(connection)

    client = acta.Client(postgres)
    for stage in (lambda: client.queue("plain/q").enqueue_in(connection)), lambda: asyncio.run(stage_async()):
        execute(postgres, "DROP SCHEMA IF EXISTS acta CASCADE")
        for expected in 1, 0:
            with psycopg.connect(postgres) as connection:
                assert stage().created
            assert len(started()) == expected
            client._http.endpoint.private.stop()
        assert execute(postgres, "SELECT count(*) FROM acta.jobs") == [(2,)]


@pytest.mark.full
def test_a_producer_has_one_connection_and_none_when_idle(postgres):
    client = acta.Client(postgres)
    client.queue("plain/q").schedule("often", "@every 1s")
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda number: client.queue(f"plain/q{number}").enqueue(), range(32)))
    assert execute(postgres, CONNECTIONS) == [(1,)]
    eventually(lambda: execute(postgres, CONNECTIONS) == [(0,)])
    assert client.schedules()[0].last_job is None
    assert run_job(client) == 42
    # The background work outlasts the worker for a while, and then ends with all its connections.
    eventually(lambda: execute(postgres, CONNECTIONS) == [(0,)])


def test_a_run_until_idle_finds_the_job_of_a_missed_tick(sqlite):
    client = acta.Client(sqlite)
    run_job(client)  # After this worker, the server fires no tick by itself.
    client.queue("plain/q").schedule("often", "@every 1s", {"name": "tick"}, missed="once")
    (tick,) = client.schedules()[0].next[:1]
    eventually(lambda: tick.now(tick.tzinfo) > tick)
    assert client.schedules()[0].last_job is None
    worker = acta.Worker(client.queue("plain/q"))
    worker.handler("tick")(lambda _: worker.stop())
    worker.run(wait=0)
    assert "succeeded" in [job.state for job in client.queue("plain/q").find() if job.name == "tick"]


def restore(request, release, provider, folder):
    """The URL of a copy of that release's sample ledger."""
    sample = REPOSITORY / "tests/releases" / release
    if provider == "postgres":
        url, dump = request.getfixturevalue("postgres"), gzip.decompress((sample / "postgres.sql.gz").read_bytes())
        # Older versions of psql do not know \restrict.
        lines = [line for line in dump.splitlines(True) if not line.startswith((b"\\restrict", b"\\unrestrict"))]
        subprocess.run([program("psql"), "-qX", "-v", "ON_ERROR_STOP=1", url], input=b"".join(lines), check=True)
        return url
    with tarfile.open(sample / "sqlite.tar.gz") as archive:
        for member in archive.getmembers():
            if member.isfile() and "acta.db" in member.name:
                (folder / Path(member.name).name).write_bytes(archive.extractfile(member).read())
    return f"sqlite:{folder / 'acta.db'}"


def formats_of(url):
    if url.startswith("postgres"):
        return execute(url, "SELECT format, oldest_format FROM acta.ledger")[0]
    with closing(sqlite3.connect(url.removeprefix("sqlite:"))) as ledger:
        return ledger.execute("SELECT format, oldest_format FROM acta_ledger").fetchone()


@pytest.mark.parametrize("provider", ["sqlite", "postgres"])
def test_the_previous_release_is_upgraded_and_stays_admitted(request, tmp_path, provider):
    url = restore(request, (REPOSITORY / "tests/upgrade/previous").read_text().strip()[:7], provider, tmp_path)
    previous, _ = formats_of(url)
    assert run_job(acta.Client(url)) == 42
    current, oldest = formats_of(url)
    assert oldest == previous < current


@pytest.mark.parametrize("provider", ["sqlite", "postgres"])
def test_an_upgrade_that_needs_a_stop_is_left_to_the_operator(request, tmp_path, provider):
    url = restore(request, "1e9f768", provider, tmp_path)
    before = formats_of(url)
    with pytest.raises(acta.ApiError, match="stop its processes, and run `orchestrator migrate`"):
        acta.Client(url).schedules()
    assert formats_of(url) == before
    run(BINARY, "migrate", ACTA_URL=url)
    assert run_job(acta.Client(url)) == 42


def test_migrations_can_be_turned_off(request, tmp_path, sqlite, monkeypatch):
    monkeypatch.setenv("ACTA_MIGRATE", "false")
    for url in sqlite, restore(request, "3b227ad", "postgres", tmp_path):
        with pytest.raises(acta.ApiError, match="`orchestrator migrate`"):
            acta.Client(url).schedules()
        run(BINARY, "migrate", ACTA_URL=url)
        assert run_job(acta.Client(url)) == 42


def test_a_worker_stops_once_its_release_is_no_longer_admitted(postgres):
    queue = acta.Client(postgres).queue("plain/q")
    worker, added = acta.Worker(queue), queue.enqueue()
    worker.handler(lambda _: execute(postgres, "UPDATE acta.ledger SET format = 999, oldest_format = 999"))
    with pytest.raises(acta.ApiError, match="newer release"):
        worker.run()
    assert execute(postgres, f"SELECT state FROM acta.job('{added.id}')") == [("succeeded",)]


def test_the_fixture_takes_the_place_of_any_database(tmp_path, started):
    (tmp_path / "test_shop.py").write_text(
        """
import acta

early = acta.Client("sqlite:real.db").queue("plain/q")

def test_both_reach_the_fixture(acta_server):
    early.enqueue()
    acta.Client("postgres://127.0.0.1:1/real").queue("plain/q").enqueue()
    acta_server.assert_enqueued(queue="plain/q", count=2)
"""
    )
    assert "1 passed" in run(sys.executable, "-m", "pytest", "-p", "no:cacheprovider", cwd=tmp_path)
    assert not (tmp_path / "real.db").exists()
