"""Which async steps SQLAlchemy's uncommitted writes keep from being saved, also beside other branches."""

import asyncio

import pytest
from sqlalchemy import select, text
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy_shop import (
    ADD_ORDER,
    Order,
    add,
    fail_once,
    flushed,
    in_async_session,
    on,
    pay,
    running,
    statements,
    with_asyncio,
)

from databases import execute


@with_asyncio
def test_an_async_session(shop, engine, is_fatal):
    reads, writes = statements(shop.kind)
    before = running("SELECT 1")
    fatal = [each for each in reads + writes if is_fatal(in_async_session(engine, running(each), before))]
    assert list(map(str, fatal)) == list(map(str, writes))
    for work in (add, pay, flushed(pay)):
        assert is_fatal(in_async_session(engine, work))
        assert is_fatal(in_async_session(engine, work, lambda session: session.get(Order, 1)))
        assert is_fatal(in_async_session(engine, running(select(Order)), before=work))
        assert not is_fatal(in_async_session(engine, lambda session, work=work: (work(session), session.commit())))
        execute(shop.url, "DELETE FROM orders WHERE id = 3")
    assert not is_fatal(in_async_session(engine.execution_options(isolation_level="AUTOCOMMIT"), flushed(pay)))


@with_asyncio
def test_an_async_connection_and_a_function_that_returns_an_awaitable(engine, is_fatal):
    async def handler(item):
        async with engine.begin() as connection:

            async def reserve():
                await connection.execute(text(ADD_ORDER))

            await item.step("reserve", lambda: reserve())
            fail_once(item)

    assert is_fatal(handler)


@with_asyncio
@pytest.mark.parametrize("is_step", [False, True])
def test_a_step_does_not_answer_for_the_transaction_of_another_branch(shop, engine, is_fatal, is_step):
    async def handler(item):
        has_written, has_mailed = asyncio.Event(), asyncio.Event()

        async def reserve():
            async with session.begin():
                await session.execute(text(ADD_ORDER))
                session.add(Order(id=4))
                has_written.set()
                await has_mailed.wait()

        async def mail():
            await item.aio.step("mail", lambda: has_written.wait())
            has_mailed.set()

        async with AsyncSession(engine) as session:
            await asyncio.gather(mail(), item.aio.step("reserve", reserve) if is_step else reserve())

    assert not is_fatal(handler)
    assert execute(shop.url, "SELECT count(*) FROM orders") == [(3,)]


@with_asyncio
def test_a_step_in_a_task_answers_for_its_handlers_session(engine, is_fatal):
    async def handler(item):
        async with AsyncSession(engine) as session:
            order = await session.get(Order, 1)
            await asyncio.gather(item.aio.step("pay", lambda: setattr(order, "paid", 5)))

    assert is_fatal(handler)


@on("aiosqlite")
def test_a_step_can_be_cancelled(engine, is_fatal):
    async def handler(item):
        has_added = asyncio.Event()
        async with AsyncSession(engine) as session:

            async def reserve():
                add(session)
                has_added.set()
                await asyncio.Event().wait()

            step = asyncio.create_task(item.aio.step("reserve", reserve))
            await has_added.wait()
            step.cancel()
            await asyncio.wait([step])

    assert not is_fatal(handler)
