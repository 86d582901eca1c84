"""Puts the kit between all clients of this process and their ledgers.

It replaces a few methods when the first test server starts, so that clients pay nothing for it in production.
"""

from collections.abc import Generator
from functools import cache
from typing import Any, cast
from weakref import WeakSet

import httpx

from .._model.errors import ActaError
from .._producing.producer import BaseQueue
from .._transaction.staging import Staging
from .._transaction.step_record import StepRecord
from .._transport import http as _http
from .._transport.connections import Connections
from .._transport.ledger_ids import LedgerIds
from .._transport.private import PRIVATE_URL
from .._transport.relay import Relay
from .._worker.attempt import Attempt
from .._worker.queue_worker import QueueWorker, queue_worker_of
from .._worker.waits.retries import Retry
from .._worker.waits.transactional import TransactionalStep
from .django_callbacks import send_due_tasks
from .ledger import TestLedger, exclusive_ledger, inherit, ledger_at, running
from .staging import TestStaging
from .steps import TestStepRecord

# Yields the options of each request to make, and is answered with its response.
_Exchange = Generator[dict[str, Any], httpx.Response, httpx.Response]

_request, _request_async = Connections.request, Connections.request_async
_screen = QueueWorker._screen
_new_record = TransactionalStep._new_record
_pause = Retry._pause
_check_with_server = Relay.check_with_server

# Those whose URL is not a test server's, but leads to one, as through a proxy.
_indirect: WeakSet[Connections] = WeakSet()


@cache
def install() -> None:
    inherit()
    for kind, name, method in (
        (Connections, "request", _intercept),
        (Connections, "request_async", _intercept_async),
        (BaseQueue, "_staging_for", _staging_for),
        (Relay, "check_with_server", _check_with_real_server),
        (TransactionalStep, "_new_record", _new_test_record),
        (Retry, "_pause", _skip_pause),
        (QueueWorker, "_screen", _screen_without_deploys),
    ):
        setattr(kind, name, method)


def _staging_for(queue: BaseQueue, connection: Any) -> Staging:
    ledger = ledger_at(queue._http.endpoint.url) or exclusive_ledger()
    return TestStaging(queue._staging, ledger, connection) if ledger else queue._staging


def _check_with_real_server(relay: Relay, url: str) -> None:
    """During a test, ACTA_URL names the kit's server in place of the application's database."""
    if not ledger_at(url):
        _check_with_server(relay, url)


def _new_test_record(call: TransactionalStep, step: str) -> StepRecord:
    record, queue_worker = _new_record(call, step), queue_worker_of(call._attempt)
    ledger = ledger_at(queue_worker.http.endpoint.url) or exclusive_ledger()
    return TestStepRecord(record, ledger, queue_worker.robot) if ledger else record


async def _skip_pause(retry: Retry, seconds: float, is_async: bool) -> None:
    is_test = ledger_at(queue_worker_of(retry._attempt).http.endpoint.url) or exclusive_ledger()
    await _pause(retry, 0 if is_test else seconds, is_async)


def _screen_without_deploys(queue_worker: QueueWorker, attempt: Attempt) -> None:
    """A refused payload fails at once, or a test that waits for its job would wait an hour for a newer worker."""
    _screen(queue_worker, attempt)  # First, because a typed job keeps its attempts.
    if ledger_at(queue_worker.http.endpoint.url) or exclusive_ledger():
        attempt.plan.pop("typed", None)


def _intercept(connections: Connections, **options: Any) -> httpx.Response:
    exchange = _exchange(connections, options)
    options = next(exchange)
    while True:
        try:
            options = exchange.send(_request(connections, **options))
        except StopIteration as end:
            return cast(httpx.Response, end.value)


async def _intercept_async(connections: Connections, **options: Any) -> httpx.Response:
    exchange = _exchange(connections, options)
    options = next(exchange)
    while True:
        try:
            options = exchange.send(await _request_async(connections, **options))
        except StopIteration as end:
            return cast(httpx.Response, end.value)


def _exchange(connections: Connections, options: dict[str, Any]) -> _Exchange:
    if any(connections is ledger.http.connections for ledger in running):
        return (yield options)
    if ledger := ledger_at(options["url"]):
        return (yield from _with_test_ledger(ledger, options))
    if not (ledger := exclusive_ledger()):
        return (yield options)
    if options["url"].startswith(PRIVATE_URL):
        options = {**options, "url": ledger.url + options["url"].removeprefix(PRIVATE_URL)}
    elif connections not in _indirect:
        if options["method"] == "GET":
            return (yield options)
        # Only a throw-away ledger has a test clock. Reading it changes nothing.
        endpoint = next(http.endpoint for http in list(_http.instances) if http.connections is connections)
        reading = {"method": "POST", "url": f"{endpoint.url}/test/clock", "content": b"{}", "params": None}
        answer = yield {**options, **reading, "source": None, "sink": None, "headers": {}, "ledger_ids": LedgerIds()}
        if answer.is_server_error:
            return answer
        if not answer.is_success:
            raise ActaError(
                f"this client would write to the real ledger at {endpoint.host} during a test; "
                "call acta_server.attach(client), or create the client without a URL so that it uses ACTA_URL"
            )
        _indirect.add(connections)
    return (yield from _with_test_ledger(ledger, options))


def _with_test_ledger(ledger: TestLedger, options: dict[str, Any]) -> _Exchange:
    """The request finds every job that has committed before it."""
    send_due_tasks()
    options = {**options, "ledger_ids": LedgerIds()}  # The client will have another ledger in the next test.
    with ledger.locked() as journal:
        ledger.deliver()
        options = {**options, "url": journal.with_ledger_ids(options["url"].encode()).decode()}
        if isinstance(options["content"], bytes):
            options["content"] = journal.with_ledger_ids(options["content"])
    response = yield options
    if "json" in response.headers.get("content-type", ""):
        with ledger.locked() as journal:
            response._content = journal.with_stand_ins(response.content)
    return response
