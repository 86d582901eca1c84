"""The new clients' workers against the previous release's server, which knows no reasons and keeps no counts."""

import base64
from contextlib import closing

import pytest

import acta
from support import REPOSITORY, Server, run

from .releases import binaries


def work_in_python(url):
    def book(items):
        if any(item.payload == "bad" for item in items):
            raise ValueError("a bad row")
        return [None] * len(items)

    worker = acta.Worker(acta.Client(url).queue("plain/q"))
    worker.batch_handler("book", size=16, wait=0.1)(book)
    worker.run(wait=0)


def work_in_typescript(url):
    package = REPOSITORY / "clients/typescript"
    run("npm", "run", "build", "--", "--noCheck", cwd=package)
    run("node", package / "test/programs/previous-server.mjs", url)


@pytest.mark.parametrize("work", [work_in_python, work_in_typescript])
def test_a_bad_job_fails_alone_and_an_unreadable_one_is_postponed(tmp_path, work):
    with closing(Server(tmp_path, binary=binaries("PREVIOUS")[0])) as server:
        client = acta.Client(server.url, middleware=[acta.Encryption(base64.b64encode(b"k" * 32).decode())])
        unreadable = client.queue("plain/q").enqueue("secret", name="book", max_attempts=1)
        rows = [{"name": "book", "payload": payload, "max_attempts": 1} for payload in ["bad", *["good"] * 9]]
        added = acta.Client(server.url).queue("plain/q").enqueue_many(rows)
        work(server.url)
        assert [client.job(job.id).state for job in added] == ["failed", *["succeeded"] * 9]
        assert (client.job(unreadable.id).state, client.job(unreadable.id).attempts) == ("scheduled", 0)
