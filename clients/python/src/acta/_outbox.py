"""Rows of the outbox table. What a relay would quarantine later is refused now, while the caller can react."""

import re
from collections.abc import Callable
from typing import Any

from ._json import encode
from ._wire import NAME_RULE, is_name

USUAL_TABLE = "acta_outbox"

_COLUMNS = ("namespace", "name", "payload", "lane", "dedup_key", "options")
_MAX_PAYLOAD_BYTES = 1 << 20


def _matches(pattern: str) -> Callable[[Any], bool]:
    return lambda value: isinstance(value, str) and bool(re.fullmatch(pattern, value))


def _is_label(value: Any) -> bool:
    return _matches(r"[^\x00-\x1f\x7f-\x9f\ud800-\udfff]+")(value) and len(value.encode()) <= 512


def _is_backoff(value: Any) -> bool:
    is_span = _matches(r"([0-9]+(ms|s|m|h|d) ?)+")
    is_range = isinstance(value, dict) and value.keys() == {"initial", "max"} and all(map(is_span, value.values()))
    return is_range or value == "none"


_NAME = (is_name, NAME_RULE)
_LABEL = (_is_label, "1 to 512 bytes of text without control characters")
_FLAG = (lambda value: isinstance(value, bool), "True or False")
_POSITIVE = (lambda value: value != "0ms", "greater than zero")
_RULES: dict[str, tuple[Callable[[Any], bool], str]] = {
    "name": _NAME,
    "lane": _LABEL,
    "key": _LABEL,
    "dedupKey": _LABEL,
    "whileLive": _FLAG,
    "retryable": _FLAG,
    "always": _FLAG,
    "lease": _POSITIVE,
    "timeout": _POSITIVE,
    "priority": (lambda value: type(value) is int and 0 <= value <= 100, "an integer from 0 to 100"),
    "maxAttempts": (lambda value: type(value) is int and 1 <= value < 2**31, "an integer of at least 1"),
    "backoff": (_is_backoff, '"none", a duration, or like {"initial": 1, "max": 300}'),
    "onDuplicate": (lambda value: value in ("skip", "replace"), '"skip" or "replace"'),
    "traceparent": (_matches(r"[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}"), "a W3C trace context"),
    "after": (lambda ids: all(map(_matches(r"[A-Za-z0-9_-][A-Za-z0-9._-]{0,199}"), ids)), "job ids"),
    "ref": (lambda _: False, "left out, because rows of an outbox are delivered separately"),
}


def insert(dialect: str, table: str, queue: str, jobs: list[dict[str, Any]]) -> tuple[str, list[str | None]]:
    """One statement, which is atomic even outside a transaction, and its parameters."""
    if not _NAME[0](queue.partition("/")[2]):
        raise ValueError(f"invalid queue {queue!r}: its name must be {_NAME[1]}")
    rows = [_row(f"items[{index}]", queue, job) for index, job in enumerate(jobs)]
    into = f"INSERT INTO {table} ({', '.join(_COLUMNS)})"
    if dialect == "mysql":
        values = f"({', '.join('?' * len(_COLUMNS))})"
        return f"{into} VALUES {', '.join([values] * len(rows))}", [value for row in rows for value in row]
    # The others limit the number of parameters, so the rows go as one.
    if dialect == "sqlite":
        cell, source = "json_extract(value, '$[{}]')", "json_each(?) ORDER BY key"
    else:
        cell = "value ->> {}"
        source = "json_array_elements(CAST(CAST(? AS text) AS json)) WITH ORDINALITY r (value, nth) ORDER BY nth"
    return f"{into} SELECT {', '.join(map(cell.format, range(len(_COLUMNS))))} FROM {source}", [encode(rows).decode()]


def _row(place: str, queue: str, job: dict[str, Any]) -> list[str | None]:
    for name, value in job.items():
        if name in _RULES and not _RULES[name][0](value):
            raise ValueError(f"{place}.{name} must be {_RULES[name][1]}, not {str(value)[:80]!r}")
    if "priority" in job and not queue.startswith("plain/"):
        raise ValueError(f"{place} has a priority, which only plain queues have")
    if job.get("onDuplicate") == "replace" and not job.keys() & {"dedupKey", "key"}:
        raise ValueError(f"{place} replaces duplicates, so it needs a dedup_key")
    if "maxDelay" in job and job.get("onDuplicate") != "replace":
        raise ValueError(f'{place} has a max_delay, so it needs on_duplicate="replace"')
    if job.get("always") and not job.get("after"):
        raise ValueError(f"{place} has `always`, so it needs `after`")
    payload = encode(job.pop("payload"))
    if len(payload) > _MAX_PAYLOAD_BYTES:
        raise ValueError(f"{place}.payload has {len(payload)} bytes; up to {_MAX_PAYLOAD_BYTES} are allowed")
    name, lane, dedup_key = (job.pop(name, None) for name in ("name", "lane", "dedupKey"))
    # The spelling that every release of the relay reads.
    namespace = re.sub("^jobs/", "queues/", queue.removeprefix("plain/"))
    return [namespace, name, payload.decode(), lane, dedup_key, encode(job).decode() if job else None]
