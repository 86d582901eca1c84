"""A task that allows no retry, and jobs that have more attempts than that."""

import asyncio
import os
import signal
import time

import pytest

import acta
from databases import create_outbox, database, with_dbapi
from endings import endings

THRICE = {"max_attempts": 3, "backoff": "none"}


def decline():
    raise KeyError("declined")


async def decline_async():
    decline()


def refuse():
    raise acta.BusinessException("declined")


def fail_by_call():
    acta.current_item().fail("declined")


def decline_in_step():
    acta.current_item().step("charge", decline)


def hang():
    while True:
        acta.current_item().check()
        time.sleep(0.01)


async def hang_async():
    await asyncio.Event().wait()


def die():
    os.kill(os.getpid(), signal.SIGKILL)


@pytest.fixture
def queue(client, queue):
    """A job queue retries even business failures."""
    return client.queue(queue.name.replace("transactions/", "jobs/"))


def worker_of(queue, function, definition=None, **options):
    worker = acta.Worker(queue, **options)
    return worker, worker.task(name="pay", **definition or {"max_attempts": 1})(function)


def standing(queue):
    return [(job.state, job.attempts) for job in queue.find()]


@pytest.mark.parametrize("definition", [{"max_attempts": 1}, {"retryable": False}], ids=str)
@pytest.mark.parametrize("function", [decline, decline_async, refuse, fail_by_call, decline_in_step])
def test_a_failure_is_final_for_a_job_that_was_added_by_name(client, queue, function, definition):
    job = queue.enqueue({}, name="pay", **THRICE)
    worker_of(queue, function, definition)[0].run(wait=0)
    assert (standing(queue), endings(client, job)) == ([("failed", 1)], ["failed"])


@pytest.mark.parametrize("function", [hang, hang_async])
def test_a_timeout_is_final(queue, function, punctual):
    queue.enqueue({}, name="pay", timeout=0.5, **THRICE)
    worker_of(queue, function)[0].run(wait=0)
    assert standing(queue) == [("failed", 1)]


@pytest.mark.parametrize("function", [decline, die])
def test_an_error_or_the_death_of_a_child_process_is_final(queue, function):
    queue.enqueue({}, name="pay", **THRICE)
    worker_of(queue, function, isolation=True)[0].run(wait=0)
    assert standing(queue) == [("failed", 1)]


def test_the_failure_is_logged_once_as_an_error(queue, caplog):
    queue.enqueue({}, name="pay", **THRICE)
    worker_of(queue, decline)[0].run(wait=0)
    assert [(line.levelname, line.exc_info[0]) for line in caplog.records] == [("ERROR", KeyError)]


@pytest.mark.parametrize("definition", [{"max_attempts": 1}, {"retryable": False}], ids=str)
def test_a_job_that_was_added_through_the_task_keeps_the_attempts_that_its_caller_gave_it(queue, definition):
    worker, pay = worker_of(queue, decline, definition)
    pay.using(retryable=True, **THRICE).enqueue()
    queue.enqueue_many([{**pay.item(), "retryable": True, **THRICE}])
    worker.run(wait=0)
    assert standing(queue) == [("failed", 3)] * 2


def test_a_task_that_allows_retries_leaves_a_job_its_attempts(queue):
    queue.enqueue({}, name="pay", **THRICE)
    worker_of(queue, decline, {"max_attempts": 2})[0].run(wait=0)
    assert standing(queue) == [("failed", 3)]


def test_an_on_failure_handler_keeps_its_own_attempts(client, queue):
    worker, pay = worker_of(queue, decline)
    worker.on_failure(pay)(lambda item: item.fail("not yet", retry_after=0) if item.attempts == 1 else None)
    pay.enqueue()
    worker.run(wait=0)
    assert standing(client.queue(f"{queue.name}.on-failure")) == [("succeeded", 2)]


def test_the_kit_follows_the_same_rule_also_for_a_job_from_a_transaction(kit, tmp_path):
    with database("sqlite", tmp_path) as url, acta.Client(kit.url) as client:
        create_outbox(url)
        worker, pay = worker_of(queue := client.queue("jobs/payments"), decline)
        queue.enqueue({}, name="pay", **THRICE)
        pay.using(**THRICE).enqueue()
        with with_dbapi(url) as connection:
            pay.using(**THRICE).enqueue_in(connection)
        kit.driver(worker, raise_errors=False).skip(60)
        assert standing(queue) == [("failed", 3), ("failed", 3), ("failed", 1)]
