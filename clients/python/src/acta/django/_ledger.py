"""The private server of the entries of `DATABASES` that the options `LEDGER` and `DATABASE` name."""

import os
import tempfile
from contextlib import closing
from functools import cache, wraps
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from django.conf import settings
from django.db import connections
from django.db.backends.base.creation import BaseDatabaseCreation

from .._clients.client import Client
from .._transport import http
from .._transport.private import Outboxes, PrivateServer, private_server
from .._transport.relay import Outbox
from .._worker.worker import Worker

# The `OPTIONS` of a database that are Django's or the driver's own. The others are settings of the connection.
_NOT_FOR_CONNECTIONS = {
    "assume_role",
    "autocommit",
    "context",
    "cursor_factory",
    "isolation_level",
    "pool",
    "prepare_threshold",
    "row_factory",
    "server_side_binding",
}
_SUFFIX = ".acta"

_in_use: set[PrivateServer] = set()


def check_ledger(alias: str) -> bool:
    """Returns whether the ledger is in that database itself."""
    if alias not in connections:
        raise ValueError(f"{alias!r} is not in DATABASES")
    if (vendor := connections[alias].vendor) not in ("postgresql", "sqlite"):
        raise ValueError(
            f"{vendor} cannot hold a ledger; give CLIENT the url of a PostgreSQL database or a SQLite file"
        )
    return bool(vendor == "postgresql")


def server_of(alias: str, outboxes: Outboxes) -> PrivateServer:
    """Asked at each request, because Django's test runner changes the settings after it has imported the project."""
    server = private_server(_url_of(connections[alias]), outboxes=outboxes)
    end_with_test_databases(server)
    return server


def end_with_test_databases(server: PrivateServer) -> None:
    _watch_test_databases()
    _in_use.add(server)


def _url_of(connection: Any) -> str:
    settings = connection.settings_dict
    if connection.vendor == "sqlite":
        if connection.is_in_memory_db():
            return f"sqlite:{Path(_temporary_folder().name, 'acta.db')}"
        # In a file of its own, because SQLite has one write lock, which any `atomic()` may hold.
        return f"sqlite:{Path(settings['NAME']).absolute()}{_SUFFIX}"
    return postgres_url(connection)


def postgres_url(connection: Any) -> str:
    settings = connection.settings_dict
    # As in Django, None stands for an option that is not set, and the entry's own settings win.
    options = settings["OPTIONS"].items()
    given = {name: value for name, value in options if value is not None and name not in _NOT_FOR_CONNECTIONS}
    given |= {name.lower(): settings[name] for name in ("HOST", "PORT", "USER", "PASSWORD") if settings[name]}
    if role := settings["OPTIONS"].get("assume_role"):
        given["options"] = f"{given.get('options', '')} -c role={role}"
    return f"postgresql:///{quote(os.fspath(settings['NAME']), safe='')}?{urlencode(given, quote_via=quote)}"


@cache
def _temporary_folder() -> tempfile.TemporaryDirectory[str]:
    return tempfile.TemporaryDirectory(prefix="acta-", ignore_cleanup_errors=True)


@cache
def _watch_test_databases() -> None:
    """PostgreSQL does not drop a test's database while a private server is connected. Django has no signal for that."""
    destroy = BaseDatabaseCreation.destroy_test_db

    @wraps(destroy)
    def stop_and_destroy(creation: Any, *arguments: Any, **options: Any) -> None:
        for server in list(_in_use):
            server.stop()
            for each in list(http.instances):  # The next run creates a database of the same name.
                each.endpoint.ledger_ids.forget(server.place)
        connection, name = creation.connection, creation.connection.settings_dict["NAME"]
        is_file = connection.vendor == "sqlite" and not connection.is_in_memory_db()
        destroy(creation, *arguments, **options)
        # With `--keepdb`, both stay.
        if is_file and not Path(name).exists():
            for ending in ("", "-wal", "-shm"):
                Path(f"{name}{_SUFFIX}{ending}").unlink(missing_ok=True)

    BaseDatabaseCreation.destroy_test_db = stop_and_destroy


def leave_relay_to_workers(client: Client, alias: str) -> None:
    """Unless the client has a relay already. Only MySQL's own client can read an address from an option file."""
    if not (client._staging.has_relay or "read_default_file" in settings.DATABASES[alias].get("OPTIONS", {})):
        client._staging.relayed_alias = alias


class RelayingWorker(Worker):
    """It looks at the database only when it starts, because Django's test runner changes the settings."""

    def _work(self, *arguments: Any) -> None:
        queue = self._served.first
        endpoint, alias, table = queue._http.endpoint, queue._staging.relayed_alias, queue._staging.table
        if alias and endpoint.private:
            with closing(connections.create_connection(alias)) as connection:
                url = _outbox_url(connection)
                endpoint.outboxes = (Outbox(url, table),) if url and _may_use_outbox(connection, table) else ()
            end_with_test_databases(endpoint.private)
        super()._work(*arguments)


def _may_use_outbox(connection: Any, table: str) -> bool:
    """Only PostgreSQL can take jobs without the table. Elsewhere, a migration may be about to create it."""
    if connection.vendor != "postgresql":
        return True
    try:
        with connection.cursor() as cursor:
            cursor.execute("SELECT to_regclass(%s) IS NOT NULL", [table])
            return bool(cursor.fetchone()[0])
    except Exception:  # The relay waits out an outage, and reports other faults.
        return True


def _outbox_url(connection: Any) -> str | None:
    if connection.vendor == "postgresql":
        return postgres_url(connection)
    if connection.vendor == "mysql":
        return _mysql_url(connection.get_connection_params())
    if connection.vendor == "sqlite" and not connection.is_in_memory_db():
        return f"sqlite:{Path(connection.settings_dict['NAME']).absolute()}"
    return None


def _mysql_url(given: dict[str, Any]) -> str:
    user, password, name = (quote(given.get(name) or "", safe="") for name in ("user", "password", "database"))
    host = given.get("host") or "localhost"
    address = f"{f'[{host}]' if ':' in host else host}:{given.get('port') or 3306}"
    options = {"socket": given.get("unix_socket"), "ssl-mode": given.get("ssl_mode")}
    if isinstance(tls := given.get("ssl"), dict):
        options["ssl-ca"] = tls.get("ca")
    query = urlencode({option: value for option, value in options.items() if value}, quote_via=quote)
    return f"mysql://{user}:{password}@{address}/{name}?{query}".removesuffix("?")
