"""Puts the kit between all clients of this process and their ledgers.

It replaces a few methods when the first test server starts, so that clients pay nothing for it in production.
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import cache, partial
from typing import Any
from weakref import WeakSet

from .._model.errors import ActaError
from .._model.request import Exchange, Response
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
from .._worker.waits.retries import BeforeTry
from .._worker.waits.transactional import TransactionalStep
from .application import send_due_tasks
from .ledger import TestLedger, exclusive_ledger, inherit, ledger_at, running
from .staging import TestStaging
from .steps import TestStepRecord

_Send = Callable[[Exchange, LedgerIds], Awaitable[Response]]

_request = Connections.request
_screen = QueueWorker._screen
_new_record = TransactionalStep._new_record
_pause = BeforeTry._pause
_check_with_server = Relay.check_with_server

# Those whose URL is not a test server's, but leads to one, as through a proxy.
_indirect: WeakSet[Connections] = WeakSet()


@cache
def install() -> None:
    inherit()
    for kind, name, method in (
        (Connections, "request", _intercept),
        (BaseQueue, "_staging_for", _staging_for),
        (Relay, "check_with_server", _check_with_real_server),
        (TransactionalStep, "_new_record", _new_test_record),
        (BeforeTry, "_pause", _skip_pause),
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


async def _skip_pause(wait: BeforeTry, seconds: float, is_async: bool) -> None:
    is_test = ledger_at(queue_worker_of(wait._attempt).http.endpoint.url) or exclusive_ledger()
    await _pause(wait, 0 if is_test else seconds, is_async)


def _screen_without_deploys(queue_worker: QueueWorker, attempt: Attempt) -> None:
    """A refused payload fails at once, or a test that waits for its job would wait an hour for a newer worker."""
    _screen(queue_worker, attempt)  # First, because a typed job keeps its attempts.
    if ledger_at(queue_worker.http.endpoint.url) or exclusive_ledger():
        attempt.plan.pop("typed", None)


async def _intercept(connections: Connections, exchange: Exchange, ledger_ids: LedgerIds, is_async: bool) -> Response:
    send: _Send = partial(_request, connections, is_async=is_async)
    if any(connections is ledger.http.connections for ledger in running):
        return await send(exchange, ledger_ids)
    if ledger := ledger_at(exchange.url):
        return await _with_test_ledger(ledger, exchange, send)
    if not (ledger := exclusive_ledger()):
        return await send(exchange, ledger_ids)
    if exchange.url.startswith(PRIVATE_URL):
        exchange = replace(exchange, url=ledger.url + exchange.url.removeprefix(PRIVATE_URL))
    elif connections not in _indirect:
        if exchange.method == "GET":
            return await send(exchange, ledger_ids)
        # Only a throw-away ledger has a test clock. Reading it changes nothing.
        endpoint = next(http.endpoint for http in list(_http.instances) if http.connections is connections)
        reading = Exchange("POST", f"{endpoint.url}/test/clock", {}, b"{}", exchange.deadline, exchange.patience)
        answer = await send(reading, LedgerIds())
        if answer.status_code >= 500:
            return answer
        if answer.status_code >= 300:
            raise ActaError(
                f"this client would write to the real ledger at {endpoint.host} during a test; "
                "call acta_server.attach(client), or create the client without a URL so that it uses ACTA_URL"
            )
        _indirect.add(connections)
    return await _with_test_ledger(ledger, exchange, send)


async def _with_test_ledger(ledger: TestLedger, exchange: Exchange, send: _Send) -> Response:
    """The request finds every job that has committed before it."""
    send_due_tasks()
    with ledger.locked() as journal:
        ledger.deliver()
        url = journal.with_ledger_ids(exchange.url.encode()).decode()
        exchange = replace(exchange, url=url, content=exchange.content and journal.with_ledger_ids(exchange.content))
    response = await send(exchange, LedgerIds())  # The client will have another ledger in the next test.
    if "json" in response.headers.get("content-type", ""):
        with ledger.locked() as journal:
            response.content = journal.with_stand_ins(response.content)
    return response
