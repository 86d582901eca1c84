"""What the kit can learn from the connection that an application passes to `enqueue_in` or `step_in`."""

import sys
from collections.abc import Callable, Mapping
from contextlib import closing
from functools import partial
from typing import Any
from urllib.parse import quote, urlencode

from .._transaction.staging import Dialect

_TLS_SETTINGS = ("sslmode", "sslrootcert", "sslcert", "sslkey")
_BACKEND = "acta.django._backend"

# Sending a task makes a request, which must not send the later tasks first.
_sending: set[object] = set()


class ApplicationConnection:
    """Create it after a statement has run, so that a lazy connection or session is connected."""

    def __init__(self, given: Any, dialect: Dialect) -> None:
        self._dialect = dialect
        self._django: Any = None
        self._sqlalchemy: Any = None
        if hasattr(given, "vendor"):
            with closing(given.cursor()) as cursor:  # `django.db.connection` stands for another one in each thread.
                self._django = cursor.db
            self._driver = self._django.connection
        elif not hasattr(given, "cursor") and (hasattr(given, "get_bind") or hasattr(given, "dialect")):
            self._sqlalchemy = _sqlalchemy_connection(given)
            self._driver = self._sqlalchemy.connection.driver_connection
        else:
            self._driver = given if hasattr(given, "cursor") else given.connection

    @property
    def is_in_test_case(self) -> bool:
        """Whether Django's `TestCase` has wrapped the test in a transaction, which never commits."""
        return bool(self._django) and any(block._from_testcase for block in self._django.atomic_blocks)

    @property
    def is_idle(self) -> bool:
        """Whether the application has no transaction open. Only Django and sqlite3 can tell."""
        return self.has_only_test_case_open if self.is_in_test_case else not self.is_in_sqlite_transaction

    @property
    def has_only_test_case_open(self) -> bool:
        return bool(self._django) and _has_only_test_case_open(self._django)

    @property
    def is_in_sqlite_transaction(self) -> bool:
        return getattr(self._driver, "in_transaction", False)

    def on_django_commit(self, callback: Callable[[], object]) -> None:
        if self._django and self._django.in_atomic_block:
            self._django.on_commit(callback)

    def has_row(self, sql: str) -> bool:
        with closing(self._driver.cursor()) as cursor:
            cursor.execute(sql)
            return bool(cursor.fetchall())

    def server_url(self) -> str | None:
        """The URL of a PostgreSQL or MySQL database, unless the driver does not keep its credentials."""
        driver = self._driver
        if self._dialect == "mysql":
            return self._mysql_url()
        if hasattr(driver, "_params"):  # asyncpg
            host, port = driver._addr if isinstance(driver._addr, tuple) else driver._addr.split("/.s.PGSQL.")
            return _postgres_url(host, port, driver._params.user, driver._params.password, driver._params.database, {})
        if info := getattr(driver, "info", None):
            settings = info.get_parameters() if hasattr(info, "get_parameters") else info.dsn_parameters
            return _postgres_url(info.host, info.port, info.user, info.password, info.dbname, settings)
        if self._sqlalchemy:
            url = self._sqlalchemy.engine.url
            return str(url.set(drivername="postgresql", query={}).render_as_string(hide_password=False))
        return None

    def _mysql_url(self) -> str | None:
        if self._django:
            settings = self._django.get_connection_params()
        elif self._sqlalchemy:
            url = self._sqlalchemy.engine.url
            settings = {**url.translate_connect_args(username="user"), **url.query}
        elif hasattr(self._driver, "password"):  # PyMySQL
            settings = {name: getattr(self._driver, name) for name in ("host", "port", "user", "password")}
            settings.update(database=self._driver.db, unix_socket=self._driver.unix_socket)
        else:
            return None
        user, password, name = (quote(settings.get(name) or "", safe="") for name in ("user", "password", "database"))
        address = f"{settings.get('host') or 'localhost'}:{settings.get('port') or 3306}"
        return f"mysql://{user}:{password}@{address}/{name}?{urlencode({'socket': settings.get('unix_socket') or ''})}"


def _has_only_test_case_open(django_connection: Any) -> bool:
    blocks = django_connection.atomic_blocks
    return bool(blocks) and all(block._from_testcase for block in blocks) and not django_connection.needs_rollback


def _sqlalchemy_connection(given: Any) -> Any:
    if callable(given):  # A scoped session.
        given = given()
    given = getattr(given, "sync_session", None) or getattr(given, "sync_connection", None) or given
    return given if isinstance(given, sys.modules["sqlalchemy"].engine.Connection) else given.connection()


def _postgres_url(host: str, port: object, user: str, password: object, name: str, settings: Mapping[str, str]) -> str:
    parameters = {"host": host, "port": port, "user": user}
    parameters.update({setting: settings[setting] for setting in _TLS_SETTINGS if settings.get(setting)})
    if password and isinstance(password, str):
        parameters["password"] = password
    return f"postgresql:///{quote(name, safe='')}?{urlencode(parameters, quote_via=quote)}"


def send_due_tasks() -> None:
    """Send the tasks that Django's backend keeps for a commit, which never comes inside a `TestCase`.

    Django drops the callbacks of an `atomic()` that rolls back. Those of the backend act only once.
    """
    if _BACKEND not in sys.modules or not sys.modules["django.conf"].settings.configured:
        return
    for connection in sys.modules["django.db"].connections.all(initialized_only=True):
        if connection in _sending or not _has_only_test_case_open(connection):
            continue
        _sending.add(connection)
        try:
            for _, callback, _ in list(connection.run_on_commit):
                if isinstance(callback, partial) and getattr(callback.func, "__module__", None) == _BACKEND:
                    callback()
        finally:
            _sending.discard(connection)
