"""The new clients against the previous server. They enqueue, and their workers stop before any claim."""

from contextlib import ExitStack, closing

import pytest
from stage import PROGRAMS, Stage

import acta
from support import REPOSITORY, Server, run

from .releases import binaries


def work_in_python(url):
    client = acta.Client(url)
    for queues in (client.queue("plain/q"), [client.queue("plain/q"), client.queue("plain/other")]):
        worker = acta.Worker(queues)
        worker.handler(lambda item: None)
        with pytest.raises(acta.ActaError, match="this client needs a newer server"):
            worker.run()


def work_in_typescript(url):
    package = REPOSITORY / "clients/typescript"
    run("npm", "run", "build", "--", "--noCheck", cwd=package)
    run("node", package / "test/programs/previous-server.mjs", url)


@pytest.mark.parametrize("work", [work_in_python, work_in_typescript])
def test_a_worker_asks_for_a_newer_server_before_it_claims_a_job(tmp_path, work):
    with closing(Server(tmp_path, binary=binaries("PREVIOUS")[0])) as server:
        client = acta.Client(server.url)
        added = client.queue("plain/q").enqueue()
        work(server.url)
        assert (client.job(added.id).state, client.job(added.id).raw.get("fence")) == ("ready", None)


@pytest.mark.parametrize("language", PROGRAMS)
def test_a_typed_producer_enqueues_on_the_previous_server(tmp_path, language):
    run("npm", "run", "build", "--", "--noCheck", cwd=REPOSITORY / "clients/typescript")
    with ExitStack() as stack:
        stage = Stage(stack, tmp_path, Server(tmp_path / "ledger", binary=binaries("PREVIOUS")[0]))
        job = stage.client.job(stage.call(language, "invite", newer=True))
        assert job.payload == {"name": "Ada", "title": "Dr"}
