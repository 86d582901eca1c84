"""The kit's own connections to an application's database, which see only what has committed."""

import asyncio
import importlib
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from types import ModuleType
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from .._model.errors import ActaError

# The lock may belong to the very thread that is waiting.
_SQLITE_BUSY_SECONDS = 1


def query(url: str, sql: str) -> list[Any]:
    """Run one statement, and return its first column. A connection that stayed open would block `DROP DATABASE`."""
    if url.startswith("sqlite:"):
        address = f"{Path(url.removeprefix('sqlite:')).as_uri()}?mode=rw"
        connection = sqlite3.connect(address, uri=True, timeout=_SQLITE_BUSY_SECONDS)
    elif url.startswith("mysql:"):
        connection = _driver("pymysql", "MySQLdb").connect(**_mysql_options(url))
    elif (driver := _driver("psycopg", "psycopg2", "asyncpg")).__name__ == "asyncpg":
        # The caller's thread may be running an event loop.
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(asyncio.run, _query_async(driver, url, sql)).result()
    else:
        connection = driver.connect(url)
    with closing(connection), closing(connection.cursor()) as cursor:
        cursor.execute(sql)
        values = [row[0] for row in cursor.fetchall()] if cursor.description else []
        connection.commit()
        return values


async def _query_async(asyncpg: ModuleType, url: str, sql: str) -> list[Any]:
    connection = await asyncpg.connect(url, statement_cache_size=0)
    try:
        return [row[0] for row in await connection.fetch(sql)]
    finally:
        await connection.close()


def _driver(*names: str) -> ModuleType:
    for name in names:
        with suppress(ImportError):
            return importlib.import_module(name)
    raise ActaError(f"install {' or '.join(names)}")


def _mysql_options(url: str) -> dict[str, Any]:
    parts = urlsplit(url)
    options = {
        "host": parts.hostname,
        "port": parts.port,
        "user": unquote(parts.username or ""),
        "password": unquote(parts.password or ""),
        "database": unquote(parts.path[1:]),
        "unix_socket": parse_qs(parts.query).get("socket", [None])[0],
    }
    return {name: value for name, value in options.items() if value}
