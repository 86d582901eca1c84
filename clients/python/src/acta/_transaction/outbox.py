"""Rows of the outbox table. What a relay would quarantine later is refused now, while the caller can react."""

import re
from typing import Any

from .._json import MAX_VALUE_BYTES, encode
from .._options import check_options
from .._wire import NAME_RULE, is_name

USUAL_TABLE = "acta_outbox"

_COLUMNS = ("namespace", "name", "payload", "lane", "dedup_key", "options")


def insert(dialect: str, table: str, queue: str, jobs: list[dict[str, Any]]) -> tuple[str, list[str | None]]:
    """One statement, which is atomic even outside a transaction, and its parameters."""
    if not is_name(queue.partition("/")[2]):
        raise ValueError(f"invalid queue {queue!r}: its name must be {NAME_RULE}")
    rows = [_row(f"items[{index}]", queue, job) for index, job in enumerate(jobs)]
    into = f"INSERT INTO {table} ({', '.join(_COLUMNS)})"
    if dialect == "mysql":
        values = f"({', '.join('?' * len(_COLUMNS))})"
        return f"{into} VALUES {', '.join([values] * len(rows))}", [value for row in rows for value in row]
    # SQLite and PostgreSQL limit the number of parameters, so all rows go in one JSON parameter.
    if dialect == "sqlite":
        cell, source = "json_extract(value, '$[{}]')", "json_each(?) ORDER BY key"
    else:
        cell = "value ->> {}"
        source = "json_array_elements(CAST(CAST(? AS text) AS json)) WITH ORDINALITY r (value, nth) ORDER BY nth"
    return f"{into} SELECT {', '.join(map(cell.format, range(len(_COLUMNS))))} FROM {source}", [encode(rows).decode()]


def checked_payload(place: str, queue: str, job: dict[str, Any]) -> bytes:
    """Check a job that is delivered later, and take its payload out."""
    check_options(place, queue, job)
    payload = encode(job.pop("payload"))
    if len(payload) > MAX_VALUE_BYTES:
        raise ValueError(f"{place}.payload has {len(payload)} bytes; up to {MAX_VALUE_BYTES} are allowed")
    return payload


def _row(place: str, queue: str, job: dict[str, Any]) -> list[str | None]:
    payload = checked_payload(place, queue, job)
    name, lane, dedup_key = (job.pop(name, None) for name in ("name", "lane", "dedupKey"))
    # The spelling that every release of the relay reads.
    namespace = re.sub("^jobs/", "queues/", queue.removeprefix("plain/"))
    return [namespace, name, payload.decode(), lane, dedup_key, encode(job).decode() if job else None]
