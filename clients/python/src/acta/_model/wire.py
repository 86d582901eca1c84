"""Conversions between Python's arguments and the API's fields and paths."""

import math
import os
import re
import time
from collections.abc import Mapping
from datetime import datetime, timedelta, timezone
from functools import lru_cache
from typing import Any
from urllib.parse import quote

Duration = float | timedelta | str
"""Seconds, a timedelta, or whole numbers with units, such as `"250ms"`, `"90s"`, `"1h30m"` or `"7d"`."""

DURATION_RULE = 'number of seconds, a timedelta, or text such as "90s" or "1h30m"'

FOREVER = math.inf

NAME_RULE = "1 to 100 letters, digits, dots, underscores or hyphens, starting with a letter or digit"

_DURATION = re.compile(r"(?=\d)(?:(\d+)d ?)?(?:(\d+)h ?)?(?:(\d+)m(?!s) ?)?(?:(\d+)s ?)?(?:(\d+)ms)?", re.ASCII)
_UNITS_MS = (86_400_000, 3_600_000, 60_000, 1000, 1)

_UNRESERVED = re.compile(r"[A-Za-z0-9._~-]+")

_KIND_OF_PREFIX = {"jobs": "jobs", "queues": "jobs", "transactions": "transactions", "plain": "plain"}


def text(value: object) -> str:
    """Escape lone surrogates, which undecodable file names contain and the server refuses."""
    return str(value).encode(errors="backslashreplace").decode()


def to_seconds(value: object) -> float:
    """NaN for anything that is no duration."""
    if isinstance(value, str) and (parts := _DURATION.fullmatch(value)):
        return sum(int(count) * unit for count, unit in zip(parts.groups("0"), _UNITS_MS, strict=True)) / 1000
    if isinstance(value, timedelta):
        return value.total_seconds()
    return value if isinstance(value, int | float) else math.nan


def seconds(name: str, value: Duration) -> float:
    if not (number := to_seconds(value)) >= 0:
        raise ValueError(f"{name} must be a non-negative {DURATION_RULE}, not {value!r}")
    return number


def duration(name: str, value: Duration) -> str:
    if value == FOREVER:
        raise ValueError(f"{name} must be finite")
    ms = seconds(name, value) * 1000
    # Text has whole milliseconds, which a rounding error must not increase.
    return f"{round(ms) if isinstance(value, str) else math.ceil(ms)}ms"


def backoff(value: Any) -> object:
    """One duration is a constant delay. Other text is the server's own form, which the server checks."""
    if isinstance(value, Mapping):
        return {
            key: span if isinstance(span, str) else _delay(f"backoff[{key!r}]", span) for key, span in value.items()
        }
    if isinstance(value, int | float) or not math.isnan(to_seconds(value)):
        return dict.fromkeys(("initial", "max"), _delay("backoff", value))
    return value


def _delay(name: str, value: Duration) -> str:
    if isinstance(value, bool):  # `backoff=True` does not mean one second.
        raise ValueError(f"{name} must be a {DURATION_RULE}, not {value}")
    return duration(name, value)


def timestamp(name: str, value: datetime | Duration) -> str:
    """Format a time, or a duration that the server measures from its own clock."""
    if not isinstance(value, datetime):
        return duration(name, value)
    if value.utcoffset() is None:
        raise ValueError(f"{name} has no time zone; call .astimezone() on it to use the local one")
    return value.isoformat(timespec="milliseconds")


@lru_cache(maxsize=64)  # The items of a wave share their times.
def parse_time(value: str) -> datetime:
    return datetime.fromisoformat(value.replace("Z", "+00:00"))


def utc_text(time: datetime) -> str:
    return time.astimezone(timezone.utc).isoformat(timespec="milliseconds")


def fields(options: Mapping[str, Any]) -> dict[str, Any]:
    """Turn keyword arguments into request fields, leaving out those that are None."""
    result = {}
    for name, value in options.items():
        if value is None:
            continue
        if name == "scheduled_at" and not isinstance(value, datetime):
            raise ValueError(f"scheduled_at must be a datetime, not {value!r}; to delay an item, use run_at")
        if name in ("lease", "timeout", "max_delay", "retry_after", "wait"):
            value = duration(name, value)
        elif name in ("run_at", "expires_at", "scheduled_at", "since", "until"):
            value = timestamp(name, value)
        elif name == "backoff":
            value = backoff(value)
        result[camel_case(name)] = value
    return result


@lru_cache(maxsize=256)
def camel_case(name: str) -> str:
    first, *rest = name.split("_")
    return first + "".join(map(str.title, rest))


def segment(name: str, value: str) -> str:
    if not isinstance(value, str) or value in ("", ".", ".."):
        raise ValueError(f"{value!r} is not a {name}")
    return value if _UNRESERVED.fullmatch(value) else quote(value, safe="")


def new_enqueue_key() -> str:
    """The idempotency key of a request that adds jobs. The server stores keys of exactly this form in time order."""
    now_ms = int(time.time() * 1000) % 16**12  # A test's clock may be negative.
    return f"acta-{now_ms:012x}-{os.urandom(10).hex()}"


def is_name(value: object) -> bool:
    """Whether the server takes it as the name of a job or a queue."""
    return isinstance(value, str) and bool(re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}", value))


def split_queue(queue: str) -> tuple[str, str]:
    """Return a queue's kind, spelled as every server accepts it in a URL, and its bare name."""
    prefix, slash, name = queue.partition("/")
    if not slash:
        return "transactions", queue
    if prefix not in _KIND_OF_PREFIX:
        raise ValueError(
            f"invalid queue {queue!r}: {prefix!r} is not a kind of queue; "
            "write jobs/NAME, transactions/NAME or plain/NAME"
        )
    return _KIND_OF_PREFIX[prefix], name


class _Bare(str):
    """The full name or the path of a queue that the user has named without its kind. Stored, it is plain text."""

    def __reduce__(self) -> tuple[Any, ...]:
        return str, (str(self),)


def qualify(queue: str) -> str:
    """A queue's full name, from which `queue_path` can still tell whether it was bare."""
    kind, name = split_queue(queue)
    is_bare = isinstance(queue, _Bare) or (name == queue and is_name(name))
    return (_Bare if is_bare else str)(f"{kind}/{name}")


def queue_path(queue: str) -> str:
    kind, name = split_queue(queue)
    path = f"/queues/{kind}/{segment('queue name', name)}"
    return _Bare(path) if isinstance(qualify(queue), _Bare) else path


def bare_names(*paths: str) -> dict[str, str]:
    """For results of `queue_path`. With this header, the server refuses a name that may mean another kind of queue."""
    names = [path.rpartition("/")[2] for path in paths if isinstance(path, _Bare)]
    return {"Acta-Bare-Names": ",".join(names)} if names else {}


def job_path(job_id: str) -> str:
    return f"/jobs/{segment('job id', job_id)}"
