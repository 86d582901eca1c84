"""Lets one scenario, written as a coroutine, run transactional steps on every driver, blocking or async."""

import inspect
import uuid
from contextlib import asynccontextmanager, closing, contextmanager

import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import create_async_engine

import acta
import databases
from databases import execute, sqlalchemy_url

ON_POSTGRES = ["psycopg", "psycopg2", "sqlalchemy", "sqlalchemy_pg8000", "sqlalchemy_connection", "django"]
ON_POSTGRES += ["async_psycopg", "asyncpg", "async_sqlalchemy", "async_sqlalchemy_connection"]


class Rollback(Exception):
    pass


@contextmanager
def with_sqlalchemy_connection(url, **options):
    url = sqlalchemy_url(url, {"postgres": "postgresql+psycopg2"})
    with sqlalchemy.create_engine(url, poolclass=sqlalchemy.NullPool, **options).begin() as connection:
        yield connection


@asynccontextmanager
async def with_async_sqlalchemy_connection(url):
    url = sqlalchemy_url(url, {"postgres": "postgresql+psycopg"})
    async with create_async_engine(url, poolclass=sqlalchemy.NullPool).begin() as connection:
        yield connection


def complete(coroutine):
    """Run a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("it has suspended")


async def result(value):
    return await value if inspect.isawaitable(value) else value


class Shop:
    """An application with a table of its own, in which its steps write."""

    def __init__(self, url, driver):
        self.url = url
        self.driver = driver
        self.is_async = "async" in driver
        self.table = f"writes_{uuid.uuid4().hex}"
        # Every write that was attempted, including those that were rolled back.
        self.calls = []
        execute(url, f"CREATE TABLE {self.table} (what varchar(50))")

    @property
    def writes(self):
        return sorted(what for (what,) in execute(self.url, f"SELECT what FROM {self.table}"))

    def worker(self, queue, scenario, **options):
        worker = acta.Worker(queue, **options)
        worker.handler(scenario if self.is_async else lambda item: complete(scenario(item)))
        return worker

    @asynccontextmanager
    async def transaction(self):
        name = f"with_{self.driver}"
        transaction = (globals().get(name) or getattr(databases, name))(self.url)
        if self.is_async:
            async with transaction as connection:
                yield connection
        else:
            with transaction as connection:
                yield connection

    async def sql(self, connection, text):
        if "sqlalchemy" in self.driver:
            await result(connection.execute(sqlalchemy.text(text)))
        elif self.driver in ("django", "dbapi"):
            with closing(connection.cursor()) as cursor:
                cursor.execute(text)
        else:
            await result(connection.execute(text))

    async def write(self, connection, what):
        self.calls.append(what)
        await self.sql(connection, f"INSERT INTO {self.table} VALUES ('{what}')")

    async def step(self, item, connection, name, value=None, then=None, **options):
        """A step that writes its name, awaits `then()` and returns `value`."""

        async def work():
            await self.write(connection, name)
            if then:
                await result(then())
            return value

        if self.is_async:
            return await item.aio.step_in(connection, name, work, **options)
        return item.step_in(connection, name, lambda: complete(work()), **options)

    def methods(self, item):
        return item.aio if self.is_async else item

    async def sleep(self, item, duration=0.001):
        await result(self.methods(item).sleep(duration, step="pause"))


def raising(error):
    def fail():
        raise error

    return fail


on_every_driver = pytest.mark.parametrize("driver", ON_POSTGRES)
blocking_and_async = pytest.mark.parametrize("driver", ["psycopg", "asyncpg"])


def saved_steps(client, job_id):
    items = client._http.request("GET", f"/jobs/{job_id}/steps")["items"]
    return {step["name"]: step for step in items if not step["name"].startswith("acta.")}
