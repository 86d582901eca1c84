"""A SQLAlchemy application for each driver, and the parts of its handlers."""

import pytest
from sqlalchemy import ForeignKey, delete, func, insert, select, text, update
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, relationship

from databases import sqlalchemy_url

full = pytest.mark.full
DRIVERS = {
    "sqlite": ("sqlite", "sqlite"),
    "psycopg": ("postgres", "postgresql+psycopg"),
    "psycopg2": ("postgres", "postgresql+psycopg2"),
    "pg8000": ("postgres", "postgresql+pg8000"),
    "pymysql": ("mysql", "mysql+pymysql"),
    "aiosqlite": ("sqlite", "sqlite+aiosqlite"),
    "asyncpg": ("postgres", "postgresql+asyncpg"),
    "async_psycopg": ("postgres", "postgresql+psycopg"),
}


def on(*drivers):
    """The first driver is that of the quick tier."""
    others = [pytest.param(driver, marks=full) for driver in drivers[1:]]
    return pytest.mark.parametrize("shop", [drivers[0], *others], indirect=True, scope="module")


everywhere = on("psycopg", "sqlite", "psycopg2", "pg8000", "pymysql")
on_postgres = on("psycopg", "psycopg2", "pg8000")
on_sqlite = on("sqlite")
with_asyncio = on("asyncpg", "aiosqlite", "async_psycopg")

ADD_ORDER = "INSERT INTO orders VALUES (3, 0)"
ROUTINES = {
    "sqlite": "CREATE VIEW new_orders AS SELECT id FROM orders; "
    f"CREATE TRIGGER add_order INSTEAD OF INSERT ON new_orders BEGIN {ADD_ORDER}; END",
    "postgres": f"CREATE FUNCTION add_order() RETURNS int LANGUAGE sql AS '{ADD_ORDER} RETURNING 1'; "
    "CREATE TABLE codes (code integer UNIQUE DEFERRABLE INITIALLY DEFERRED)",
    "mysql": f"CREATE FUNCTION add_order() RETURNS int DETERMINISTIC BEGIN {ADD_ORDER}; RETURN 1; END",
}


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)
    paid: Mapped[int] = mapped_column(default=0)
    lines: Mapped[list["Line"]] = relationship()


class Line(Base):
    __tablename__ = "order_lines"
    id: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int | None] = mapped_column(ForeignKey(Order.id))


class Shop:
    def __init__(self, driver, url):
        self.kind, scheme = DRIVERS[driver]
        self.url, self.engine_url = url, sqlalchemy_url(url, {self.kind: scheme})
        self.is_async = "async" in driver or "aio" in driver


def has_failed(job):
    assert job.state == "succeeded" or (job.failure.code, job.raw["fence"]) == ("uncommitted", 1), job.failure.details
    return job.state == "failed"


def wait(item):
    item.sleep(60, step="wait")


def fail_once(item):
    if item.attempts == 1:
        raise ConnectionError


def in_session(engine, work, before=lambda session: None, after=lambda session: None):
    """A handler whose first run has a step in a session that its wait closes without a commit."""

    def handler(item):
        if item.fence == 1:
            with Session(engine) as session:
                kept = before(session)  # A session refers weakly to its objects.
                item.step("charge", lambda: (work(session), None)[1])
                after(session)
                wait(item)
                del kept

    return handler


def in_async_session(engine, work, before=lambda session: None, after=lambda session: None):
    async def handler(item):
        if item.fence == 1:
            async with AsyncSession(engine) as session:
                kept = await session.run_sync(before)
                await item.aio.step("charge", lambda: session.run_sync(lambda s: (work(s), None)[1]))
                await session.run_sync(after)
                await item.aio.sleep(60, step="wait")
                del kept

    return handler


def running(statement):
    return lambda session: session.execute(text(statement) if isinstance(statement, str) else statement).close()


def add(session):
    session.add(Order(id=3))


def pay(session):
    session.get(Order, 1).paid += 1


def flushed(work):
    return lambda session: (work(session), session.flush())


def statements(kind):
    """Those that write nothing, and those whose writes a rollback undoes."""
    reads = [
        select(Order),
        select(Order).with_for_update(),
        "SELECT paid, count(*) FROM orders GROUP BY paid",
        "DELETE FROM orders WHERE id = 9",
        delete(Order).where(Order.id == 9),
    ]
    writes = [ADD_ORDER, insert(Order).values(id=3), update(Order).values(paid=7), "DELETE FROM orders"]
    if kind == "sqlite":
        return reads, [*writes, "INSERT INTO new_orders VALUES (3)", insert(Order).values(id=3).returning(Order.id)]
    if kind == "mysql":
        return reads, [*writes, select(func.add_order())]
    changed = "WITH changed AS (UPDATE orders SET paid = 2 RETURNING id) SELECT * FROM changed"
    return reads, [*writes, select(func.add_order()), changed, "TRUNCATE orders", "CREATE TABLE invoices (id integer)"]
