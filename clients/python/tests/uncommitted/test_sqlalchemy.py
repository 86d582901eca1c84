"""Which steps SQLAlchemy's uncommitted writes keep from being saved, on each kind of database."""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import copy_context

import pytest
import sqlalchemy
from sqlalchemy import select, text, update
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import Session, scoped_session, sessionmaker
from sqlalchemy_shop import (
    ADD_ORDER,
    Line,
    Order,
    add,
    everywhere,
    fail_once,
    flushed,
    full,
    has_failed,
    in_session,
    on,
    on_postgres,
    on_sqlite,
    pay,
    running,
    statements,
    wait,
)

import acta
import acta.testing
from databases import execute
from support import run


@everywhere
@pytest.mark.parametrize("end", [wait, fail_once, id], ids=["wait", "failure", "commit"])
@pytest.mark.parametrize("work", [add, flushed(add)], ids=["pending", "flushed"])
def test_a_session_around_steps_fails_the_job_even_if_that_is_caught(engine, start, ledger, end, work):
    def handler(item):
        with sessionmaker(engine).begin() as session:
            with suppress(acta.ActaError):
                item.step("reserve", lambda: (work(session), None)[1])
            with suppress(acta.ActaError):
                item.step("charge", pytest.fail)
            end(item)
            session.rollback()

    driver, job_id = start(handler)
    job = driver.finish(job_id)
    assert (job.state, job.raw["fence"], job.failure.code) == ("failed", 1, "uncommitted")
    assert ledger._client._http.request("GET", f"/jobs/{job_id}/steps")["items"] == []
    assert "the step 'reserve' has returned inside a transaction with uncommitted writes" in job.failure.message
    assert "commit the transaction inside the step" in job.failure.message
    assert "`item.step_in(session, ...)`" in job.failure.message


@everywhere
def test_only_a_statement_that_wrote_counts(shop, engine, is_fatal):
    reads, writes = statements(shop.kind)
    fatal = [each for each in reads + writes if is_fatal(in_session(engine, running(each), running("SELECT 1")))]
    assert list(map(str, fatal)) == list(map(str, writes))


@everywhere
def test_a_core_connection(engine, is_fatal):
    def with_statement(statement):
        def handler(item):
            with engine.begin() as connection:
                item.step("charge", lambda: connection.exec_driver_sql(statement).close())
                wait(item)

        return handler

    assert not is_fatal(with_statement("SELECT * FROM orders"))
    assert is_fatal(with_statement(ADD_ORDER))


@on("psycopg", "sqlite", "psycopg2", "pg8000")
def test_a_write_on_the_drivers_own_cursor_counts(engine, is_fatal):
    def on_cursor(statement):
        return lambda session: session.connection().connection.cursor().execute(statement)

    assert not is_fatal(in_session(engine, on_cursor("SELECT * FROM orders")))
    assert is_fatal(in_session(engine, on_cursor(ADD_ORDER)))
    assert is_fatal(in_session(engine, on_cursor(ADD_ORDER), before=Session.connection))


@everywhere
def test_objects_that_a_step_has_changed_count(engine, is_fatal):
    def load(session):
        return session.get(Order, 1)

    def add_line(session):
        order = load(session)
        order.lines.append(Line(id=1))

    for work in (add, pay, add_line, lambda session: session.delete(load(session))):
        assert is_fatal(in_session(engine, work))
        assert is_fatal(in_session(engine, work, load))
    assert not is_fatal(in_session(engine, lambda session: setattr(load(session), "paid", 0), load))
    assert not is_fatal(in_session(engine, lambda session: load(session).lines, load))


@everywhere
def test_the_handlers_own_writes_count_only_before_the_step(shop, engine, is_fatal):
    query = running(select(Order))
    for work in (add, pay, running(ADD_ORDER)):
        # MySQL cannot tell of what was sent before the step.
        is_seen = shop.kind != "mysql" or work in (add, pay)
        assert is_fatal(in_session(engine, query, before=work)) == is_seen
        assert is_fatal(in_session(engine, lambda session: None, before=work)) == is_seen
        assert not is_fatal(in_session(engine, query, after=flushed(work)))


@everywhere
@pytest.mark.parametrize("work", [pay, flushed(pay), running("UPDATE orders SET paid = paid + 1")])
def test_a_transaction_that_ends_inside_the_step_does_not_count(shop, engine, is_fatal, work):
    assert not is_fatal(in_session(engine, lambda session: (work(session), session.commit(), session.get(Order, 1))))
    assert not is_fatal(in_session(engine, lambda session: (work(session), session.rollback())))
    assert not is_fatal(in_session(engine, lambda session: (work(session), session.close())))
    assert not is_fatal(in_session(engine.execution_options(isolation_level="AUTOCOMMIT"), flushed(work)))
    assert not is_fatal(in_session(engine, lambda s: (flushed(work)(s), running("COMMIT")(s))))
    assert not is_fatal(in_session(engine, lambda s: (flushed(work)(s), s.connection().connection.commit())))
    assert execute(shop.url, "SELECT paid FROM orders") == [(4,)]


@on_postgres
def test_a_handler_without_an_open_transaction_pays_no_query(engine, is_fatal, monkeypatch):
    monkeypatch.setattr("acta._worker.uncommitted.questions._fetch", lambda *_: pytest.fail("it has asked"))
    assert not is_fatal(in_session(engine, lambda session: (pay(session), session.commit())))
    assert not is_fatal(in_session(engine, lambda session: None, lambda session: (pay(session), session.commit())))


@everywhere
def test_an_autocommit_engine(shop, engine, is_fatal):
    autocommit = sqlalchemy.create_engine(shop.engine_url, isolation_level="AUTOCOMMIT", poolclass=sqlalchemy.NullPool)
    assert not is_fatal(in_session(autocommit, running(update(Order).values(paid=2))))
    assert not is_fatal(in_session(autocommit, flushed(pay)))
    assert is_fatal(in_session(autocommit, pay))


@on_sqlite
def test_a_handler_that_tries_again_cannot_skip_the_step(engine, is_fatal):
    def handler(item):
        for is_last in (False, True):
            with Session(engine) as session:
                item.step("reserve", lambda: add(session))
                if is_last:
                    session.commit()

    assert is_fatal(handler)


@on_postgres
@pytest.mark.parametrize("work", [add, flushed(add), running(ADD_ORDER)])
def test_a_write_that_a_savepoint_has_undone_does_not_count(engine, is_fatal, work):
    def undone(session, work=work):
        savepoint = session.begin_nested()
        work(session)
        savepoint.rollback()

    def released(session):
        with session.begin_nested():
            work(session)

    assert not is_fatal(in_session(engine, undone))
    assert is_fatal(in_session(engine, released))
    assert is_fatal(in_session(engine, lambda session: (undone(session), work(session))))
    assert is_fatal(in_session(engine, lambda session: (work(session), undone(session, flushed(pay)))))


@on_postgres
def test_a_step_is_not_saved_in_a_transaction_that_it_has_aborted(engine, start):
    def handler(item):
        def reserve():
            calls.append(running(ADD_ORDER)(session))
            if item.attempts == 1:
                with suppress(DBAPIError):
                    session.execute(text("SELECT 1 / 0"))
            else:
                session.commit()

        with Session(engine) as session:
            item.step("reserve", reserve)

    calls = []
    driver, job_id = start(handler)
    assert (driver.finish(job_id).state, len(calls)) == ("succeeded", 2)


@everywhere
@pytest.mark.parametrize("is_inside", [True, False], ids=["inside", "beside"])
def test_beside_a_transactional_step_only_a_steps_own_writes_count(engine, is_fatal, is_inside):
    def with_step(work):
        def handler(item):
            def step():
                item.step("mail", lambda: (work(session), None)[1])

            with Session(engine) as session, session.begin():
                item.step_in(session, "charge", lambda: (flushed(pay)(session), step() if is_inside else None)[1])
                if not is_inside:
                    step()

        return handler

    assert not is_fatal(with_step(lambda session: None))
    assert not is_fatal(with_step(running(select(Order))))
    assert is_fatal(with_step(add))
    assert is_fatal(with_step(running(ADD_ORDER)))


@on_postgres
def test_a_step_may_read_what_a_transactional_step_has_not_flushed(engine, is_fatal):
    def handler(item):
        def charge():
            add(session)
            item.step("mail", int)
            item.step("count", lambda: session.query(Order).count())

        with Session(engine) as session, session.begin():
            item.step_in(session, "charge", charge)

    assert not is_fatal(handler)


@on_sqlite
def test_a_block_in_a_loop_is_checked_too(engine, client, plain):
    job = plain.enqueue()
    with Session(engine) as session:
        for item in plain.items():
            with item:
                item.step("reserve", lambda: flushed(add)(session)[0])
    assert has_failed(client.job(job.id))


@everywhere
def test_steps_inside_steps(engine, is_fatal):
    def with_outer(outer):
        def handler(item):
            with Session(engine) as session:
                item.step("outer", lambda: outer(item, session))
                wait(item)

        return handler

    def undoes_inner(item, session):
        item.step("inner", lambda: running(ADD_ORDER)(session))
        session.rollback()

    def survives_inner(item, session):
        with suppress(ZeroDivisionError):
            item.step("inner", lambda: (running(ADD_ORDER)(session), 1 / 0))

    def waits_after_inner(item, session):
        item.step("inner", lambda: add(session))
        item.sleep(1, step="inside")

    assert is_fatal(with_outer(undoes_inner))
    assert is_fatal(with_outer(survives_inner))
    assert is_fatal(with_outer(waits_after_inner))


@everywhere
def test_a_step_that_has_failed_does_not_count(engine, is_fatal):
    def handler(item):
        with Session(engine) as session, session.begin():
            if item.attempts == 1:
                item.step("reserve", lambda: (flushed(add)(session), pay(session), fail_once(item)))

    assert not is_fatal(handler)


@on_postgres
def test_a_test_that_rolls_back_at_its_end(engine, is_fatal):
    with engine.connect() as connection, connection.begin() as transaction:
        sessions = sessionmaker(connection, join_transaction_mode="create_savepoint")

        def reserve():
            with sessions.begin() as session:
                add(session)

        def handler(item):
            item.step("reserve", reserve)
            with sessions() as session:
                item.step("check", lambda: session.get(Order, 3).paid)
                wait(item)

        assert not is_fatal(handler)
        transaction.rollback()


@on_postgres
def test_a_step_can_still_choose_the_isolation_level(engine, is_fatal):
    choose = running("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
    assert not is_fatal(in_session(engine, choose))
    assert not is_fatal(in_session(engine, Session.connection, after=choose))


@on_postgres
def test_a_server_that_refuses_the_question(shop, engine, is_fatal):
    def as_restricted_role(session):
        session.execute(text("SET LOCAL ROLE pg_write_all_data"))

    execute(shop.url, "REVOKE ALL ON FUNCTION pg_lock_status FROM PUBLIC")
    assert not is_fatal(in_session(engine, running("SELECT 1"), as_restricted_role, running(ADD_ORDER)))
    assert is_fatal(in_session(engine, running(ADD_ORDER), as_restricted_role))
    execute(shop.url, "GRANT ALL ON FUNCTION pg_lock_status TO PUBLIC")


@full
@on("pymysql")
def test_mysql_keeps_a_result_that_a_step_has_begun_to_stream(engine, is_fatal):
    results = []

    def begin_stream(session):
        results.append(session.execute(text("SELECT 1 UNION SELECT 2 UNION SELECT 3").execution_options(yield_per=1)))

    assert not is_fatal(in_session(engine, begin_stream, after=lambda _: results.append(results.pop().all())))
    assert results == [[(1,), (2,), (3,)]]


@on_sqlite
@pytest.mark.parametrize("is_of_job", [False, True])
def test_the_sessions_of_other_threads_do_not_count(engine, is_fatal, is_of_job):
    def handler(item):
        session, context = Session(engine), copy_context()
        with ThreadPoolExecutor(1) as thread:

            def elsewhere(work):
                thread.submit(*([context.run] if is_of_job else []), work, session).result()

            elsewhere(running("SELECT 1"))
            item.step("mail", lambda: (elsewhere(flushed(add)), elsewhere(pay))[0])
            elsewhere(Session.close)
        wait(item)

    assert not is_fatal(handler)


@on_postgres
def test_a_worker_fails_only_the_job_whose_step_has_written(engine, client, plain):
    sessions, meeting = scoped_session(sessionmaker(engine)), threading.Barrier(2, timeout=60)
    worker = acta.Worker(plain, concurrency=2)

    def work(item):
        meeting.wait()
        pay(sessions) if item.payload else sessions.get(Order, 1)
        meeting.wait()

    @worker.handler
    def handler(item):
        with sessions():
            item.step("charge", lambda: work(item))
            wait(item)

    ids = [plain.enqueue(writes).id for writes in (False, True)]
    worker.run(wait=0)
    assert [client.job(job_id).state == "failed" for job_id in ids] == [False, True]


WITHOUT_FRAMEWORKS = """
import sys, acta

queue = acta.Client().queue(sys.argv[1])
queue.enqueue()
for item in queue.items():
    with item:
        item.step("charge", int)
print(item.attempts, [name for name in ("sqlalchemy", "django", "asgiref") if name in sys.modules])
"""


def test_a_step_imports_no_framework(queue):
    assert run(sys.executable, "-c", WITHOUT_FRAMEWORKS, queue.name).strip() == "1 []"
