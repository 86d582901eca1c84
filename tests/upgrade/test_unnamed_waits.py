"""Before the upgrade is finalized, replays follow the new rules, and named waits take over 0.5's unnamed ones."""

import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from program_generator import HOUR_MS, children, signal, sleep, spawn, step
from program_runner import LANGUAGES, Runner
from stage import Stage
from test_programs import CLASSICS

from support import REPOSITORY, TIMEOUT, Server, run
from support.postgres import Postgres

from .releases import binaries, extract_previous

SLEEPS = [step("welcome"), sleep("short"), sleep("long", 720 * HOUR_MS), step("remind")]
SIGNALS = [signal("first"), step("thank"), signal("second"), signal("third")]
FAMILY = [spawn("squares", 2, -1), children("all squares", look=True)]


@pytest.fixture(scope="module", autouse=True)
def new_client():
    run("npm", "run", "build", "--", "--noCheck", cwd=REPOSITORY / "clients/typescript")


@pytest.fixture(scope="module")
def old_client(tmp_path_factory):
    return {"PYTHONPATH": str(extract_previous(tmp_path_factory.mktemp("release")) / "clients/python/src")}


@pytest.fixture(params=["sqlite", "postgres"])
def stage(request, tmp_path):
    with ExitStack() as stack:
        url = None
        if request.param == "postgres":
            postgres = stack.enter_context(closing(Postgres(tmp_path / "postgres.log")))
            postgres.create()
            url = postgres.url("postgres")
        server = Server(
            tmp_path / "ledger",
            "--migrate",
            binary=binaries("PREVIOUS")[0],
            database_url=url,
        )
        stage = Stage(stack, tmp_path, server)
        stage.ledger = url or stage.ledger
        yield stage


def run_old_worker(stage, old_client, *arguments):
    command = [sys.executable, Path(__file__).with_name("unnamed.py"), *arguments]
    assert stage.spawn(command, env=old_client).wait(TIMEOUT) == 0


def replace_server(stage):
    stage.server.close()
    stage.server.command[0] = binaries("CURRENT")[0]
    stage.server.start()
    # The previous release is still admitted, so the upgrade is not finalized.
    run(binaries("PREVIOUS")[0], *stage.server.command[1:], "queues", "list")


def deadlines(stage, ids):
    jobs = map(stage.client.job, ids)
    return [
        (
            job.state,
            job.raw["wait"].get("until") if "wait" in job.raw else job.raw["runAt"],
        )
        for job in jobs
    ]


@pytest.mark.parametrize("language", LANGUAGES)
def test_named_waits_take_over_the_deadlines_and_signals_of_unnamed_ones(stage, old_client, language):
    runner = Runner(stage, language)
    sleeper, listener, parent = ids = runner.add({"program": program} for program in (SLEEPS, SIGNALS, FAMILY))
    stage.client.signal(listener, "go", 1)
    run_old_worker(stage, old_client)
    runner.run_now([sleeper])
    run_old_worker(stage, old_client)
    before = deadlines(stage, [sleeper, listener])
    assert [state for state, _ in deadlines(stage, ids)] == [
        "scheduled",
        "waiting",
        "waiting",
    ]

    replace_server(stage)
    # A restart runs each handler up to the wait that it is in.
    for id in sleeper, listener:
        stage.client.cancel(id)
        assert not stage.client.restart(id)
    stage.call(runner.language, "drain")
    assert deadlines(stage, [sleeper, listener]) == before

    runner.run_now([sleeper])
    for number in 2, 3:
        stage.client.signal(listener, "go", number)
    stage.call(runner.language, "drain")
    assert stage.client.result(parent, 0) == ["failed@1"]
    assert stage.client.result(sleeper, 0) == ["old", "p.3@1"]
    assert stage.client.result(listener, 0) == ["go@1", "old", "go@2", "go@3"]


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_parent_that_has_counted_its_failed_children_inside_a_step_finishes(stage, old_client, language):
    runner, family = (
        Runner(stage, language),
        [spawn("squares", 2, -1), children("counted in a step", look=False)],
    )
    (parent,) = runner.add([{"program": [*family, step("count"), sleep("pause")]}])
    run_old_worker(stage, old_client, "with-children")
    assert stage.client.job(parent).state == "scheduled"

    replace_server(stage)
    runner.run_now([parent])
    stage.call(runner.language, "drain")
    assert stage.client.result(parent, 0) == ["failed@1"]


def test_an_old_worker_leaves_a_job_with_an_unnamed_wait_to_a_new_one(stage, old_client):
    replace_server(stage)
    runner = Runner(stage, "python")
    (id,) = runner.add([{"program": [step("welcome"), signal("first")]}], max_attempts=1)
    stage.client.signal(id, "go", 1)
    run_old_worker(stage, old_client)
    assert stage.client.job(id).state == "scheduled"
    assert "name" in stage.get(f"/jobs/{id}/logs")["text"]

    runner.end_waits()
    stage.call("python", "drain")
    assert stage.client.result(id, 0) == ["old", "go@1"]


@pytest.mark.parametrize("language", LANGUAGES)
def test_replays_do_not_wait_for_the_upgrade_to_be_finalized(stage, language):
    replace_server(stage)
    runner = Runner(stage, language)
    runner.start_worker()
    ids = runner.add({"program": program} for program in CLASSICS)
    runner.run()
    runner.judge(ids)
