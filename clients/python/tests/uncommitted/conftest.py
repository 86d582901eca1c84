import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy_shop import DRIVERS, ROUTINES, Shop, has_failed

import acta
import acta.testing
from databases import database, execute
from support import BINARY


@pytest.fixture(scope="module")
def shop(request, tmp_path_factory):
    kind = DRIVERS[request.param][0]
    with database(kind, tmp_path_factory.mktemp("shop")) as url:
        execute(url, "CREATE TABLE orders (id integer PRIMARY KEY, paid integer)")
        execute(url, "CREATE TABLE order_lines (id integer PRIMARY KEY, order_id integer)")
        execute(url, ROUTINES[kind])
        yield Shop(request.param, url)


@pytest.fixture
def engine(shop):
    """The database has one unpaid order. Each async run has its own loop, so its connections cannot be pooled."""
    execute(shop.url, "DELETE FROM order_lines; DELETE FROM orders; INSERT INTO orders VALUES (1, 0)")
    if shop.is_async:
        yield create_async_engine(shop.engine_url, poolclass=sqlalchemy.NullPool)
    else:
        yield (engine := sqlalchemy.create_engine(shop.engine_url))
        engine.dispose()


@pytest.fixture(scope="module")
def ledger():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("ACTA_ORCHESTRATOR", str(BINARY))
        with acta.testing.Server() as server:
            yield server


@pytest.fixture
def start(ledger, plain):
    """Gives a driver for a handler, and the id of its new job."""
    with acta.Client(ledger.url) as client:

        def start(handler):
            worker = acta.Worker(queue := client.queue(plain.name))
            worker.handler(handler)
            return ledger.driver(worker, raise_errors=False), queue.enqueue(max_attempts=3).id

        yield start


@pytest.fixture
def is_fatal(start):
    """Runs a job to its end, and tells whether uncommitted writes have failed it for good."""

    def is_fatal(handler):
        driver, job_id = start(handler)
        return has_failed(driver.finish(job_id))

    return is_fatal
