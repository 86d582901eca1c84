"""Has a worker's private server relay the outbox in the database of the option `DATABASE`."""

from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from django.conf import settings
from django.db import connections

from .._clients.client import Client
from .._transport.relay import Outbox
from .._worker.worker import Worker
from ._ledger import end_with_test_databases, postgres_url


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
                url = _url_of(connection)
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


def _url_of(connection: Any) -> str | None:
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
