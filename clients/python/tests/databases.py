"""Throw-away databases, and a transaction of each supported driver."""

import os
import sqlite3
import uuid
from contextlib import asynccontextmanager, closing, contextmanager
from urllib.parse import urlsplit

import asyncpg
import django
import psycopg
import psycopg2
import pymysql
import sqlalchemy
from django.conf import settings
from django.db import connections, transaction
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from support import BINARY, Server, run

SERVERS = {kind: os.environ.get(f"ACTA_TEST_{kind.upper()}") for kind in ("postgres", "mysql")}


def connect(url):
    """A DB-API connection that commits each statement."""
    parts = urlsplit(url)
    if parts.scheme == "sqlite":
        return sqlite3.connect(parts.path, isolation_level=None, timeout=60)
    if parts.scheme == "postgres":
        return psycopg.connect(url, autocommit=True)
    flags = pymysql.constants.CLIENT.MULTI_STATEMENTS
    address = {"host": parts.hostname, "port": parts.port, "user": parts.username, "database": parts.path[1:]}
    return pymysql.connect(**address, autocommit=True, client_flag=flags)


def execute(url, sql):
    with closing(connect(url)) as connection, closing(connection.cursor()) as cursor:
        cursor.executescript(sql) if url.startswith("sqlite") and ";" in sql else cursor.execute(sql)
        while url.startswith("mysql") and not cursor.description and cursor.nextset():
            pass
        return [tuple(row) for row in cursor.fetchall()] if cursor.description else None


@contextmanager
def database(kind, folder):
    if kind == "sqlite":
        yield f"sqlite:{folder / 'shop.db'}"
        return
    server, name = SERVERS[kind], f"shop_{uuid.uuid4().hex}"
    assert server, f"set ACTA_TEST_{kind.upper()} to a server's URL, or run ./test clients, which starts one"
    execute(server, f"CREATE DATABASE {name}")
    try:
        yield f"{server.rpartition('/')[0]}/{name}"
    finally:
        execute(server, f"DROP DATABASE {name}" + " WITH (FORCE)" * (kind == "postgres"))


def create_outbox(url, *options):
    execute(url, run(BINARY, "outbox", "ddl", "--for", urlsplit(url).scheme, *options))


class PostgresServer(Server):
    def __init__(self, root, url):
        super().__init__(root, "--migrate", database_url=url)


def sqlalchemy_url(url, drivers):
    kind, _, rest = url.partition(":")
    return f"{drivers[kind]}:{'///' * (kind == 'sqlite')}{rest}"


@contextmanager
def with_psycopg(url):
    with psycopg.connect(url, row_factory=psycopg.rows.dict_row) as connection:
        yield connection


@contextmanager
def with_psycopg2(url):
    with closing(psycopg2.connect(url)) as connection, connection, connection.cursor() as cursor:
        yield cursor


@contextmanager
def with_dbapi(url):
    with closing(connect(url)) as connection:
        connection.cursor().execute("BEGIN")
        yield connection
        connection.commit()


@contextmanager
def with_sqlalchemy(url, postgres="psycopg"):
    drivers = {"postgres": f"postgresql+{postgres}", "mysql": "mysql+pymysql", "sqlite": "sqlite"}
    engine = sqlalchemy.create_engine(sqlalchemy_url(url, drivers), poolclass=sqlalchemy.NullPool)
    with Session(engine) as session, session.begin():
        yield session


def with_sqlalchemy_psycopg2(url):
    return with_sqlalchemy(url, "psycopg2")


def with_sqlalchemy_pg8000(url):
    return with_sqlalchemy(url, "pg8000")


@contextmanager
def with_django(url):
    if not settings.configured:
        settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}})
        django.setup()
    parts = urlsplit(url)
    own = {"ENGINE": "django.db.backends.sqlite3", "NAME": parts.path}
    if parts.scheme == "postgres":
        own = {"NAME": parts.path[1:], "HOST": parts.hostname, "PORT": parts.port, "USER": parts.username}
        own["ENGINE"] = "django.db.backends.postgresql"
    connections.settings["default"].update(own)
    connections["default"] = connections.create_connection("default")
    with closing(connections["default"]), transaction.atomic():
        yield django.db.connection


@asynccontextmanager
async def with_async_psycopg(url):
    async with await psycopg.AsyncConnection.connect(url) as connection:
        yield connection


@asynccontextmanager
async def with_asyncpg(url):
    async with asyncpg.create_pool(url, min_size=1) as pool, pool.acquire() as connection, connection.transaction():
        yield connection


@asynccontextmanager
async def with_async_sqlalchemy(url):
    drivers = {"postgres": "postgresql+asyncpg", "sqlite": "sqlite+aiosqlite"}
    engine = create_async_engine(sqlalchemy_url(url, drivers), poolclass=sqlalchemy.NullPool)
    async with AsyncSession(engine) as session, session.begin():
        yield session
