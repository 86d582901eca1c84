"""The scenarios in which the clients have a database URL. The stage's server only lets the test look."""

import os
import signal

import pytest
import test_scenarios as scenarios
from stage import IS_LONG, QUEUE, Stage

from databases import database
from support import BINARY, TIMEOUT, Server, eventually, servers_of

# The others put a proxy before a server, stop it, or move its clock.
test_a_job_is_worked_in_the_other_language = scenarios.test_a_job_is_worked_in_the_other_language
test_attachments = scenarios.test_attachments
test_shutdown = scenarios.test_shutdown
test_workflow = scenarios.test_workflow
if IS_LONG:
    test_the_runs_of_a_job_alternate = scenarios.test_the_runs_of_a_job_alternate_between_the_languages
    test_cancel = scenarios.test_cancel
    test_attempt_timeout = scenarios.test_attempt_timeout
    test_unsavable_result = scenarios.test_unsavable_result


@pytest.fixture(params=["sqlite", "postgres"] if IS_LONG else ["sqlite"])
def stage(request, stack, tmp_path, monkeypatch):
    monkeypatch.setenv("ACTA_ORCHESTRATOR", BINARY)
    url = stack.enter_context(database("postgres", None)) if request.param == "postgres" else None
    stage = Stage(stack, tmp_path, Server(tmp_path / "ledger", "--no-scheduler", database_url=url))
    stage.url = stage.ledger = url or stage.ledger
    return stage


def test_a_worker_fires_the_schedules(stage, language, other):
    stage.call(language, "schedule")
    stage.start(other, "work")
    job = stage.client.job(eventually(lambda: stage.client.schedules()[0].last_job))
    assert stage.ended(job).output == {"payload": "tick", "by": other}


def test_a_worker_maintains_the_queues_of_others(stage, language):
    job = stage.client.queue("plain/unserved").enqueue(expires_at=0.5)
    stage.start(language, "work")
    assert stage.ended(job).failure.code == "expired"


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
def test_a_job_outlasts_its_workers_server(stage, language, fault):
    job = stage.queue.enqueue(name="charge", max_attempts=1)
    worker = stage.start(language, "work")
    stage.wait_for("waiting")
    os.kill(*servers_of(worker.pid), fault)
    stage.let_go()
    assert (stage.ended(job).output, stage.ended(job).raw["fence"]) == (scenarios.LARGE, 1)
    assert stage.client.result(stage.call(language, "enqueue"), TIMEOUT)["by"] == language


def test_a_killed_workers_job_goes_on_in_the_other_language(stage, language, other):
    job = stage.queue.enqueue(name="charge", max_attempts=1, lease=600)
    worker = stage.start(language, "work")
    stage.wait_for("waiting")
    worker.kill()
    eventually(lambda: not servers_of(worker.pid))
    assert stage.get(f"/queues/{QUEUE}")["states"]["ready"] == 1
    stage.let_go()
    stage.call(other, "drain")
    assert (stage.client.result(job.id, 0), stage.count("charged")) == (scenarios.LARGE, 1)


def test_a_worker_finds_a_predecessor_that_died_with_its_server_under_another_url(stage, language, other):
    job = stage.queue.enqueue(name="charge", max_attempts=1, lease=600)
    worker = stage.start(language, "work")
    stage.wait_for("waiting")
    [server] = servers_of(worker.pid)
    for pid, fault in (worker.pid, signal.SIGSTOP), (server, signal.SIGKILL), (worker.pid, signal.SIGKILL):
        os.kill(pid, fault)
    worker.wait()
    stage.let_go()
    # Only the ledger's id is the same for both.
    stage.url = stage.url.replace("sqlite:", "sqlite:/.").replace("postgres://", "postgresql://")
    stage.call(other, "drain")
    assert (stage.client.result(job.id, 0), stage.count("charged")) == (scenarios.LARGE, 1)
