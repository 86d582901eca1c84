"""A death ends a claim at once, and an outage ends none, in each of the four workers."""

import json
import os
import signal
import sqlite3
import time
from contextlib import closing

import httpx
import psycopg
import pytest
from stage import IS_LONG, PLAYERS, PROGRAMS, QUEUE, Stage, log_of
from test_endings import SCRIPTS, each_worker, start_worker

import acta
from acta._worker.signs import Signs
from support import TIMEOUT, Server, eventually
from support.nginx import Nginx
from support.patroni import Patroni
from support.postgres import Postgres, sql
from support.proxy import Proxy

# Longer than any test, so only a proof can bring such a job back.
LONG_LEASE = 3600
PATRONI = os.environ.get("ACTA_TEST_PATRONI")
WORKERS = [*PLAYERS, "program"]


def start_postgres(stack, folder):
    database = stack.enter_context(closing(Postgres(folder / "postgres.log")))
    database.create()
    return database


def freeze_between_writes(stage, worker):
    """Rust opens the ledger itself. If it were frozen with SQLite's write lock, nobody else could write."""
    with closing(sqlite3.connect(stage.folder / "ledger/acta.db", timeout=TIMEOUT)) as ledger:
        ledger.execute("BEGIN IMMEDIATE")
        worker.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, worker.pid, os.WSTOPPED)


def lost_workers(stage):
    return sum(worker["lost"] for worker in stage.get("/workers")["items"])


@each_worker
def test_a_replacement_runs_a_killed_workers_job_at_no_cost(stage, language):
    job = stage.queue.enqueue(name="wait", lease=LONG_LEASE, max_attempts=1)
    for run in (1, 2):
        worker = start_worker(stage, language)
        stage.wait_for("waiting", run)
        eventually(lambda run=run: len(stage.get("/workers")["items"]) == run)
        worker.kill()
        worker.wait()
    stage.let_go()
    start_worker(stage, language)
    ended = stage.ended(job)
    assert (ended.state, ended.attempts, stage.endings(job)) == ("succeeded", 3, ["worker-lost"] * 2)
    eventually(lambda: lost_workers(stage) == 2)


@pytest.mark.parametrize("language", PLAYERS)
def test_a_replacement_runs_the_job_of_a_claim_that_was_unanswered_at_a_shutdown(stack, stage, language):
    gateway = stack.enter_context(closing(Proxy(stage.server.url)))

    def cut_off_at_the_job(exchange):
        if exchange.operation == "claim" and job.id in exchange.response.text:
            gateway.blocked = {"claim", "settle", "heartbeat"}
        return bool(gateway.blocked)

    job = stage.queue.enqueue(name="echo", lease=LONG_LEASE)
    gateway.drops = cut_off_at_the_job
    worker = stage.start(language, "work", url=gateway.url, concurrency=1, grace=0)
    eventually(lambda: gateway.blocked)
    worker.terminate()
    worker.wait(TIMEOUT)
    stage.start(language, "work", url=stage.url, concurrency=1)
    assert (stage.ended(job).state, stage.endings(job)) == ("succeeded", ["worker-lost"])


def test_a_remote_claim_that_commits_after_its_workers_death_is_taken_back(stack, tmp_path):
    url = start_postgres(stack, tmp_path).url("postgres")
    stage = Stage(stack, tmp_path, Server(tmp_path / "ledger", database_url=url))
    job = stage.queue.enqueue(name="echo", lease=LONG_LEASE)
    stage.operate("limits", "set", "all", "--concurrency=9")
    with psycopg.connect(url) as rival:
        rival.execute("SELECT acta.claim(%s, 'sql', names => '{none}')", [QUEUE])
        worker = stage.start("rust", "work", url=stage.url, concurrency=1)
        eventually(lambda: sql(url, "SELECT pid FROM pg_stat_activity WHERE wait_event_type = 'Lock'"))
        worker.kill()
        worker.wait()
        dead = list(Signs(stage.client._http.endpoint.ledger_id).dead())
        assert stage.client._http.request("POST", "/workers/deaths", {"workers": dead}) == {"count": 0}
    assert eventually(lambda: stage.endings(job)) == ["worker-lost"]


@pytest.mark.parametrize(
    ("language", "sibling"),
    [("python", "typescript"), ("typescript", "program"), ("program", "rust"), ("rust", "python"), ("rust", "rust")],
)
def test_a_sibling_takes_the_job_of_a_dead_worker_but_not_of_a_frozen_one(stage, language, sibling):
    job = stage.queue.enqueue(name="wait", lease=LONG_LEASE)
    worker = start_worker(stage, language)
    stage.wait_for("waiting")
    freeze_between_writes(stage, worker)
    start_worker(stage, sibling)
    stage.ended(stage.queue.enqueue(name="echo"))
    time.sleep(1.5)
    assert (stage.endings(job), lost_workers(stage)) == ([], 0)
    worker.kill()
    stage.wait_for("waiting", 2)


def test_a_server_notices_a_death_on_its_machine_although_forked_children_live_on(stack, tmp_path):
    stage = Stage(stack, tmp_path, Server(tmp_path / "ledger", maintenance=True))
    job = stage.queue.enqueue(name="fork", lease=LONG_LEASE)
    worker = start_worker(stage, "python")
    stage.wait_for("forked")
    eventually(lambda: stage.get("/workers")["items"])
    worker.kill()
    stack.callback(stage.let_go)
    assert eventually(lambda: stage.endings(job)) == ["worker-lost"]
    eventually(lambda: lost_workers(stage) == 1)


@pytest.mark.parametrize(
    ("language", "how", "ending"),
    [
        ("typescript", "reject", "worker-lost"),
        ("typescript", "exit", "worker-lost"),
        ("typescript", "signal", "shut-down"),
        ("python", "exit", "shut-down"),
    ],
)
def test_a_process_that_exits_under_its_worker_gives_the_jobs_back(stage, language, how, ending):
    jobs = [stage.queue.enqueue(name="wait", lease=LONG_LEASE, max_attempts=1) for _ in range(3)]
    process = stage.spawn_logged([*PLAYERS[language], "desert", json.dumps({"queue": QUEUE, "how": how})])
    stage.wait_for("waiting", 3)
    (stage.folder / "desert").touch()
    assert process.wait(TIMEOUT) == 1
    assert [stage.endings(job) for job in jobs] == [[ending]] * 3
    assert all(stage.client.job(job.id).state in ("ready", "scheduled") for job in jobs)
    if how == "reject":
        line = next(line for line in log_of(stage).splitlines() if "an unhandled rejection" in line)
        assert "nobody awaits this" in line
        assert all(job.id in line for job in jobs)


@pytest.mark.parametrize("handler", ["running", "ended"])
def test_an_unhandled_rejection_names_the_job_that_caused_it(stage, handler):
    neighbour = stage.queue.enqueue(name="wait")
    process = stage.spawn_logged([*PLAYERS["typescript"], "work", json.dumps({"queue": QUEUE})])
    stage.wait_for("waiting")
    culprit = stage.queue.enqueue(handler, name="forget")
    assert process.wait(TIMEOUT) == 1
    [line] = [line for line in log_of(stage).splitlines() if "an unhandled rejection" in line]
    assert f"in the context of {culprit.id} (fence 1) while {neighbour.id}" in line


def stage_behind_nginx(stack, folder, database):
    url = database and database.url("postgres")
    stage = Stage(stack, folder, Server(folder / "ledger", database_url=url, maintenance=True))
    proxy = stack.enter_context(closing(Nginx(stage.server.url)))
    stage.url, stage.ledger = proxy.url, url or stage.ledger
    return stage, proxy


def occupy_workers(stage, lease):
    """Gives a job to each kind of worker and to a fifth worker, and returns the jobs and that worker.

    Two idle workers wait for those jobs, one of them beside the ledger.
    """
    jobs = []
    for language in [*WORKERS, "python"]:
        jobs.append(stage.queue.enqueue(name="wait", lease=lease))
        worker = start_worker(stage, language)
        stage.wait_for("waiting", len(jobs))
    for language in ("rust", "typescript"):
        start_worker(stage, language)
    eventually(lambda: len(stage.get("/workers")["items"]) == 7)
    return jobs, worker


def assert_only_the_last_ran_again(stage, jobs):
    assert [stage.ended(job).raw["fence"] for job in jobs] == [1, 1, 1, 1, 2]
    assert stage.count("aborted") == 0


OUTAGES = [("server", "sqlite"), ("proxy", "sqlite"), ("database", "postgres")]
LONG_OUTAGES = [*OUTAGES, ("server", "postgres"), ("proxy", "postgres")]


@pytest.mark.parametrize(("part", "provider"), LONG_OUTAGES if IS_LONG else OUTAGES)
def test_an_outage_repeats_no_run(stack, tmp_path, part, provider):
    """Only the job of a frozen worker runs again."""
    lease, outages = (20, [19, 23, 65]) if IS_LONG else (3, [7])
    database = start_postgres(stack, tmp_path) if provider == "postgres" else None
    stage, proxy = stage_behind_nginx(stack, tmp_path, database)
    stop, start = {
        "server": (stage.server.close, stage.server.start),
        "proxy": (proxy.stop, proxy.start),
        "database": (database and database.crash, database and database.start),
    }[part]
    jobs, last_worker = occupy_workers(stage, lease)

    for seconds in outages:
        stop()
        if seconds == outages[-1]:
            last_worker.send_signal(signal.SIGSTOP)
            stage.let_go()
        time.sleep(seconds)
        start()
        time.sleep(lease / 2)
    assert_only_the_last_ran_again(stage, jobs)


@pytest.mark.skipif(not PATRONI, reason="runs in ./test long failover")
@pytest.mark.parametrize("fault", ["freeze", "kill"])
def test_a_failover_repeats_no_run(stack, tmp_path, fault):
    """Only the job of a worker that dies meanwhile runs again."""
    lease = 20
    database = stack.enter_context(closing(Patroni(PATRONI, tmp_path)))
    database.create()
    stage, _ = stage_behind_nginx(stack, tmp_path, database)
    jobs, last_worker = occupy_workers(stage, lease)

    getattr(database.primary().machine, fault)()
    last_worker.kill()
    time.sleep(lease)
    stage.wait_for("waiting", len(jobs) + 1)
    # Any worker that is slow to find the new primary would lose its job in this time.
    time.sleep(lease * 2)
    stage.let_go()
    assert_only_the_last_ran_again(stage, jobs)


def start_two_servers(stack, stage, url=None):
    """Puts them behind the nginx that the stage's workers use."""
    servers = [stack.enter_context(closing(Server(stage.folder / "ledger", database_url=url))) for _ in range(2)]
    stage.url = stack.enter_context(closing(Nginx(*(server.url for server in servers)))).url
    return servers


def test_nginx_sends_no_request_to_a_frozen_server(stack, stage):
    frozen, other = start_two_servers(stack, stage)
    stage.queue.enqueue(name="echo", lane="tenant/42")
    frozen.process.send_signal(signal.SIGSTOP)
    pause = f"{stage.url}/queues/{QUEUE}/lanes/tenant%2F42/pause"
    for _ in range(10):
        httpx.post(pause, json={}, timeout=TIMEOUT).raise_for_status()
    other.close()
    assert httpx.post(pause, json={}, timeout=TIMEOUT).status_code == 503


def test_nginx_uses_a_restarted_server_at_once(stack, stage):
    for server in start_two_servers(stack, stage):
        server.close()
        for _ in range(3):
            httpx.get(f"{stage.url}/queues", timeout=TIMEOUT).raise_for_status()
        server.start()


def test_nginx_prefers_a_server_that_has_its_database(stack, stage):
    database = start_postgres(stack, stage.folder)
    cut_off = stack.enter_context(closing(Server(stage.folder, database_url=database.url("postgres"))))
    database.crash()
    url = stack.enter_context(closing(Nginx(cut_off.url, stage.server.url))).url

    def statuses():
        return {httpx.get(f"{url}/queues", timeout=TIMEOUT).status_code for _ in range(6)}

    # On a busy machine, the healthy server may miss a check too.
    eventually(lambda: statuses() == {200})
    stage.server.close()
    httpx.get(f"{url}/healthz", timeout=TIMEOUT).raise_for_status()


def test_a_proxy_without_a_server_is_not_taken_for_a_wrong_url(stack, stage):
    url = stack.enter_context(closing(Nginx(stage.server.url))).url
    stage.server.close()
    with pytest.raises(acta.Unavailable, match=r"HTTP 502 from [\d.:]+$"):
        acta.Client(url, retry_for=0).queue(QUEUE).enqueue(name="echo")


@pytest.mark.skipif(not IS_LONG, reason="runs in ./test long")
@pytest.mark.parametrize("language", [*PROGRAMS, "program"])
def test_a_worker_moves_on_from_a_frozen_server(stack, tmp_path, language):
    """If each new request could reach that server, the jobs would take minutes."""
    url = start_postgres(stack, tmp_path).url("postgres")
    stage = Stage(stack, tmp_path, Server(tmp_path / "ledger", database_url=url))
    servers = start_two_servers(stack, stage, url)
    start_worker(stage, language)
    stage.ended(stage.queue.enqueue(name="echo"))
    for frozen in servers:
        frozen.process.send_signal(signal.SIGSTOP)
        jobs = [stage.queue.enqueue(name="echo") for _ in range(40)]
        assert stage.ended(jobs[-1]).state == "succeeded"
        frozen.process.send_signal(signal.SIGCONT)


@pytest.mark.skipif(not IS_LONG, reason="runs in ./test long")
def test_heartbeats_get_more_time_from_a_server_that_is_only_slow(stack, stage, language):
    proxy = stack.enter_context(closing(Proxy(stage.server.url)))
    proxy.on_request = lambda operation, _: operation == "heartbeat" and time.sleep(4.5)
    stage.url = proxy.url
    job = stage.queue.enqueue(name="wait")
    start_worker(stage, language)
    stage.wait_for("waiting")
    stage.client.cancel(job.id)
    stage.wait_for("aborted")


def test_a_stopping_server_serves_other_workers_until_its_own_job_has_ended(stack, tmp_path):
    jobdef = {"name": "own", "queue": QUEUE, "command": ["sh", "-c", SCRIPTS["wait"]]}
    (tmp_path / "own.json").write_text(json.dumps(jobdef))
    server = Server(tmp_path / "ledger", "--jobdefs", tmp_path / "own.json", "--robots=1", "--grace=10m")
    stage = Stage(stack, tmp_path, server)
    stage.queue.enqueue(name="own")
    stage.wait_for("waiting")
    server.process.terminate()
    start_worker(stage, "python")
    assert stage.ended(stage.queue.enqueue(name="echo")).state == "succeeded"
    stage.let_go()
    assert server.process.wait(TIMEOUT) == 0
