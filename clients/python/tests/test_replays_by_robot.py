"""The journal's rules hold in a loop, a batch and an isolated process. Each step notes its calls in a file."""

from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
import sqlalchemy

import acta
import robot_kinds
from robot_kinds import in_every_kind
from shops import result

pytestmark = in_every_kind


@pytest.fixture
def play(client, queue, kind, tmp_path):
    def play(scenario):
        (notes := tmp_path / "calls").touch()
        job = robot_kinds.play(client, queue, kind, scenario, str(notes), max_attempts=3)
        return job, notes.read_text().split()

    return play


def note(item, what, failures=0):
    """Fails in its first `failures` calls."""
    notes = Path(item.payload)
    notes.write_text(f"{notes.read_text()} {what}")
    if notes.read_text().split().count(what) <= failures:
        raise ConnectionError(what)
    return what


async def pause(item, form):
    await result(form.methods(item).sleep(0.2, step="pause"))


async def pays_by_invoice(item, form):
    try:
        way = await form.step(item, "card", partial(note, item, "card", failures=1))
    except ConnectionError:
        way = await form.step(item, "invoice", partial(note, item, "invoice"))
    await pause(item, form)
    return way


def test_a_caught_failure_is_replayed(play):
    job, calls = play(pays_by_invoice)
    assert (job.output, calls) == ("invoice", ["card", "invoice"])


async def pays_everyone(item, form):
    for name in "ab":
        await result(form.methods(item).log(name))
        await form.step(item, "pay", partial(note, item, name))
        await pause(item, form)


def test_each_call_is_a_new_step_and_a_replay_is_silent(play, client):
    job, calls = play(pays_everyone)
    assert (job.state, calls, client.logs(job.id).split()) == ("succeeded", ["a", "b"], ["a", "b"])


async def compensates(item, form):
    try:
        await form.step(item, "card", partial(note, item, "card", failures=1))
    except ConnectionError:
        await form.step(item, "refund", partial(note, item, "refund"))
        raise


def test_a_saved_failure_that_ends_a_run_is_not_retried(play):
    job, calls = play(compensates)
    assert (job.failure.step, job.raw["fence"], calls) == ("card", 1, ["card", "refund"])


async def retries(item, form):
    await form.step(item, "mail", partial(note, item, "mail", failures=1), max_attempts=2, backoff="none")
    await form.step(item, "llm", partial(note, item, "llm", failures=9), max_attempts=2, backoff="none")


def test_a_step_gets_its_own_tries_and_no_more(play):
    job, calls = play(retries)
    assert (job.failure.step, job.raw["fence"], calls) == ("llm", 1, ["mail", "mail", "llm", "llm"])


async def is_cancelled(item, form):
    def cancel():
        with acta.Client() as client:
            client.cancel(item.id)

    await form.step(item, "first", cancel)
    await form.step(item, "second", partial(note, item, "second"))


def test_no_step_starts_after_a_cancel(play):
    job, calls = play(is_cancelled)
    assert (job.state, calls) == ("cancelled", [])


async def ignores_its_child(item, form):
    await result(form.methods(item).spawn("one", [{"name": "failing-child"}]))
    await result(form.methods(item).wait_for_children(step="all"))


def test_a_parent_that_has_not_looked_at_its_failed_child_fails(play):
    assert play(ignores_its_child)[0].failure.code == "child-failed"


async def forgets_to_commit(item, form):
    engine = sqlalchemy.create_engine(f"sqlite:///{item.payload}.db", poolclass=sqlalchemy.NullPool)
    with engine.connect() as connection, suppress(acta.ActaError):
        connection.exec_driver_sql("CREATE TABLE IF NOT EXISTS orders (id integer)")
        await form.step(item, "add", lambda: connection.exec_driver_sql("INSERT INTO orders VALUES (1)").close())


def test_uncommitted_writes_fail_the_job(play):
    job, _ = play(forgets_to_commit)
    assert (job.failure.code, job.raw["fence"]) == ("uncommitted", 1)
