"""Rows of the outbox table. What a relay would quarantine later is refused now, while the caller can react."""

import re
from typing import Any, NamedTuple

from .._items.options import check_options
from .._model.json import MAX_VALUE_BYTES, encode
from .._model.wire import NAME_RULE, is_name

USUAL_TABLE = "acta_outbox"


class Row(NamedTuple):
    namespace: str
    name: str | None
    payload: str
    lane: str | None
    dedup_key: str | None
    options: str | None


class OutboxFile(NamedTuple):
    """Where a SQLite outbox is. The path is empty for a database in memory."""

    path: str
    table: str


def to_rows(queue: str, jobs: list[dict[str, Any]]) -> list[Row]:
    if not is_name(queue.partition("/")[2]):
        raise ValueError(f"invalid queue {queue!r}: its name must be {NAME_RULE}")
    return [_row(f"items[{index}]", queue, job) for index, job in enumerate(jobs)]


def insert(dialect: str, table: str, rows: list[Row], constants: dict[str, str]) -> tuple[str, list[str | None]]:
    """One statement, which is atomic even outside a transaction, and its parameters.

    `constants` has further columns, with the SQL of their value in every row.
    """
    into = f"INSERT INTO {table} ({', '.join([*Row._fields, *constants])})"
    if dialect == "mysql":
        values = f"({', '.join([*'?' * len(Row._fields), *constants.values()])})"
        return f"{into} VALUES {', '.join([values] * len(rows))}", [value for row in rows for value in row]
    # SQLite and PostgreSQL limit the number of parameters, so all rows go in one JSON parameter.
    if dialect == "sqlite":
        cell, source = "json_extract(value, '$[{}]')", "json_each(?) ORDER BY key"
    else:
        cell = "value ->> {}"
        source = "json_array_elements(CAST(CAST(? AS text) AS json)) WITH ORDINALITY r (value, nth) ORDER BY nth"
    cells = ", ".join([*map(cell.format, range(len(Row._fields))), *constants.values()])
    return f"{into} SELECT {cells} FROM {source}", [encode(rows).decode()]


def checked_payload(place: str, queue: str, job: dict[str, Any]) -> bytes:
    """Check a job that is delivered later, and take its payload out."""
    check_options(place, queue, job)
    payload = encode(job.pop("payload"))
    if len(payload) > MAX_VALUE_BYTES:
        raise ValueError(f"{place}.payload has {len(payload)} bytes; up to {MAX_VALUE_BYTES} are allowed")
    return payload


def _row(place: str, queue: str, job: dict[str, Any]) -> Row:
    payload = checked_payload(place, queue, job)
    name, lane, dedup_key = (job.pop(name, None) for name in ("name", "lane", "dedupKey"))
    # The spelling that every release of the relay reads.
    namespace = re.sub("^jobs/", "queues/", queue.removeprefix("plain/"))
    return Row(namespace, name, payload.decode(), lane, dedup_key, encode(job).decode() if job else None)
