"""Instrumentation patches whole libraries, so each test has a process of its own."""

import json
import sys
from pathlib import Path

import pytest

from databases import SERVERS
from guide import sentry_recipe
from support import BINARY, run

TESTS = Path(__file__).parent

TRANSPORT = """
import functools, json, sentry_sdk

class Printing(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        if event := envelope.get_event():
            print(json.dumps([event["exception"]["values"][-1]["type"], event.get("tags", {}).get("tenant", "")]))

sentry_sdk.init = functools.partial(sentry_sdk.init, transport=Printing(), auto_enabling_integrations=False)
"""

REPORTING = """
import asyncio, os
from sentry_sdk.integrations.asyncio import enable_asyncio_integration

queue = client.queue(os.environ["QUEUE"])
worker = acta.Worker(queue, isolation=os.environ["ISOLATION"] == "True")

@worker.handler("plain")
def plain(item):
    raise KeyError

@worker.handler("async")
async def coroutine(item):
    raise IndexError

@worker.handler("waits")
def waits(item):
    item.sleep(3600, step="pause")

@worker.handler("holds")
async def holds(item):
    await item.aio.hold_limit(3600)

@worker.batch_handler("batch", size=2)
def batch(items):
    return [ValueError()]

async def main():
    enable_asyncio_integration()
    await worker.run_async(wait=0)

if __name__ == "__main__":
    asyncio.run(main())
"""

TRACING = """
import os, acta, instrumented
from opentelemetry import trace

trace.set_tracer_provider(instrumented.provider)
instrumented.instrument("URLLib3", "Threading", "Asyncio")
queue = acta.Client().queue(os.environ["QUEUE"])
worker = acta.Worker(queue)
worker.handler("one")(lambda item: item.log("traced"))
worker.batch_handler("many", size=2)(lambda _: worker.stop())
with trace.get_tracer("test").start_as_current_span("request") as request:
    queue.enqueue_many({"name": name} for name in ("one", "many", "many"))
worker.run()
for span in instrumented.spans.get_finished_spans():
    assert (span.links[0] if span.links else span).context.trace_id == request.context.trace_id
    print(span.name)
"""


@pytest.mark.parametrize("isolation", [False, True])
def test_the_sentry_recipe_reports_each_failure_once_and_no_wait(plain, tmp_path, isolation):
    for name in ("plain", "async", "waits", "holds", "batch"):
        plain.enqueue(name=name, metadata={"tenant": name}, max_attempts=2, backoff="none")
    (tmp_path / "app.py").write_text(TRANSPORT + sentry_recipe() + REPORTING)
    output = run(sys.executable, tmp_path / "app.py", QUEUE=plain.name, ISOLATION=str(isolation))
    # The last is a result of the batch, which only the log of its final failure reports.
    expected = [["IndexError", "async"]] * 2 + [["KeyError", "plain"]] * 2 + [["ValueError", ""]]
    assert sorted(map(json.loads, output.splitlines())) == expected


def test_a_trace_has_the_requests_of_handlers_but_not_those_of_the_worker(plain):
    names = run(sys.executable, "-c", TRACING, PYTHONPATH=TESTS, QUEUE=plain.name).splitlines()
    assert names == ["POST", "request", "POST", "process one", "process many"]


@pytest.mark.full
def test_every_driver_and_the_async_client_work_when_instrumented():
    tests = ["test_transactions.py::test_items_share_the_fate_of_their_transaction", "test_async_client.py"]
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-q",
        "-n0",
        "--tb=short",
        "-k",
        "not postgres-",
        "-p",
        "instrumented",
        *tests,
    ]
    servers = {f"ACTA_TEST_{kind.upper()}": url or "" for kind, url in SERVERS.items()}
    output = run(*command, cwd=TESTS, ACTA_TEST_ORCHESTRATOR=BINARY, **servers)
    assert "spans of asyncpg psycopg psycopg2 pymysql sqlalchemy sqlite3 urllib3" in output
