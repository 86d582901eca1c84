from contextlib import closing

import pytest

import acta
from databases import PostgresServer, database
from shops import Shop
from support import eventually


@pytest.fixture(scope="module")
def ledger(tmp_path_factory):
    with database("postgres", None) as url, closing(PostgresServer(tmp_path_factory.mktemp("root"), url)) as server:
        yield url, server


@pytest.fixture
def client(ledger):
    with acta.Client(ledger[1].url) as client:
        yield client


@pytest.fixture
def driver():
    return "psycopg"


@pytest.fixture
def shop(ledger, driver):
    return Shop(ledger[0], driver)


@pytest.fixture
def held(queue):
    """A claimed item, outside any block."""
    queue.enqueue(max_attempts=1)
    with closing(queue.items()) as items:
        yield next(items)


@pytest.fixture
def finish(client, queue, shop):
    """Runs a scenario as a handler until its job has finished, and returns the job."""

    def finish(scenario, max_attempts=1, **options):
        job_id = queue.enqueue(max_attempts=max_attempts, backoff="none").id
        worker = shop.worker(queue, scenario, **options)

        def has_finished():
            worker.run(wait=0)
            return client.job(job_id).state in ("succeeded", "failed")

        eventually(has_finished)
        return client.job(job_id)

    return finish
