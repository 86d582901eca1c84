"""The new clients against earlier servers. They enqueue, and their workers stop before any claim."""

import re
from contextlib import ExitStack, closing

import pytest
from stage import PROGRAMS, Stage, play_relay

import acta
from support import REPOSITORY, TIMEOUT, Server, eventually, run
from support.proxy import Proxy

from .releases import RELEASE_0_3, binaries, binary_of


def work_in_python(url):
    client = acta.Client(url)
    for queues in (client.queue("plain/q"), [client.queue("plain/q"), client.queue("plain/other")]):
        worker = acta.Worker(queues)
        worker.handler(lambda item: None)
        with pytest.raises(acta.ActaError, match="this worker needs a newer server"):
            worker.run()


def work_in_typescript(url):
    package = REPOSITORY / "clients/typescript"
    run("npm", "run", "build", "--", "--noCheck", cwd=package)
    run("node", package / "test/programs/previous-server.mjs", url)


@pytest.mark.parametrize("release", [RELEASE_0_3, "previous"])
@pytest.mark.parametrize("work", [work_in_python, work_in_typescript])
def test_a_worker_asks_for_a_newer_server_before_it_claims_a_job(tmp_path, work, release):
    with closing(Server(tmp_path, binary=binary_of(release))) as server:
        client = acta.Client(server.url)
        added = client.queue("plain/q").enqueue()
        work(server.url)
        assert (client.job(added.id).state, client.job(added.id).raw.get("fence")) == ("ready", None)


@pytest.mark.parametrize("language", PROGRAMS)
def test_a_job_that_waits_is_postponed_if_the_server_is_rolled_back_before_its_worker(tmp_path, language):
    run("npm", "run", "build", "--", "--noCheck", cwd=REPOSITORY / "clients/typescript")
    with ExitStack() as stack:
        stage = Stage(stack, tmp_path, Server(tmp_path / "ledger", binary=binary_of(RELEASE_0_3)))
        proxy = stack.enter_context(closing(Proxy(stage.server.url)))
        # As if a newer server had answered the claim.
        proxy.on_sent = lambda piece, _: re.sub(rb',"(protocol|explain)":"\w+"', lambda new: b" " * len(new[0]), piece)
        job = stage.queue.enqueue(name="relay", max_attempts=1)
        stage.start(language, "work", url=proxy.url)
        eventually(lambda: stage.client.job(job.id).state in ("scheduled", "failed"))
        assert stage.client.job(job.id).state == "scheduled"


@pytest.fixture
def rolled_back(tmp_path):
    """The previous server, and a URL at which it gives jobs to a new worker, as if it had replaced a new server."""
    run("npm", "run", "build", "--", "--noCheck", cwd=REPOSITORY / "clients/typescript")
    with ExitStack() as stack:
        stage = Stage(stack, tmp_path, Server(tmp_path / "ledger", binary=binaries("PREVIOUS")[0]))
        proxy = stack.enter_context(closing(Proxy(stage.server.url)))
        proxy.on_sent = lambda piece, _: piece.replace(b'"protocol":"3"', b'"protocol":"2"')
        yield stage, proxy.url


@pytest.mark.parametrize("language", PROGRAMS)
def test_a_worker_runs_a_job_with_waits_on_the_previous_server(rolled_back, language):
    stage, url = rolled_back
    play_relay(stage, [lambda: stage.call(language, "drain", url=url)] * 6)


@pytest.mark.parametrize("language", PROGRAMS)
def test_a_shutdown_fails_no_job_if_the_server_refuses_facts(rolled_back, language):
    stage, url = rolled_back
    job = stage.queue.enqueue(name="wait", max_attempts=1)
    worker = stage.start(language, "work", url=url, grace=0)
    stage.wait_for("waiting")
    worker.terminate()
    assert (worker.wait(TIMEOUT), stage.client.job(job.id).state) == (0, "ready")


@pytest.mark.parametrize("language", PROGRAMS)
def test_a_typed_producer_enqueues_on_the_previous_server(rolled_back, language):
    stage, _ = rolled_back
    assert stage.client.job(stage.call(language, "invite", newer=True)).payload == {"name": "Ada", "title": "Dr"}
