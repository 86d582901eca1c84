"""The options of a new item: their types, their encoding, and their checks where no server makes them."""

import re
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from typing import Any, Literal, TypedDict

from .._attachments.attachment import Files
from .._model.job import Added, Forked, Job, Staged
from .._model.wire import NAME_RULE, Duration, is_name, to_seconds


class ItemOptions(TypedDict, total=False):
    """Settings of a new item. What is left out comes from its job definition, then from its queue.

    - `name` is the job name, which selects a worker's handler.
    - `key` is a business key. With `unique`, the item is skipped if that key is taken.
    - `dedup_key` is a separate deduplication key.
    - `while_live` frees the deduplication key when the item finishes. It needs `dedup_key`, or `key` and `unique`.
    - `on_duplicate="replace"` debounces the item, and `max_delay` bounds how long that can put it off.
    - `lane` names a group whose items run one at a time, in order.
    - `priority` is from 0 to 100, and higher ones run first. Only plain queues have priorities.
    - `run_at` and `expires_at` are the earliest and the latest start, as a `datetime` or a duration from now.
    - `scheduled_at` is the time that the item stands for, as when backfilling a schedule. It does not delay the item.
    - `max_attempts`, `retryable` and `backoff` control retries. `backoff` is `"none"`, one duration for a constant
      delay, or `{"initial": 1, "max": 300}` for one that doubles. Both count from the job's last saved step.
    - `timeout` is how long an attempt may take, and `lease` is the length of a claim's lease.
    - `after` makes the item wait for other jobs. With `always`, it runs even if one of them has not succeeded.
    - `attachments` are the input files.
    - `metadata` holds strings by name. Jobs that the item's handler adds inherit them.
    - `cost` is the units of a rate limit that each start uses.
    - `traceparent` is a W3C trace context.
    - `typed` says that your own type has accepted the payload, so a worker that refuses it leaves it for a newer one.
      Tasks set it.

    `after` takes one or more ids, jobs, results of `enqueue` or `fork`, or the `ref` of earlier items in the same
    `enqueue_many` or `spawn`. It also takes a result of `enqueue_in`, and raises `ValueError` if that went to an
    outbox. Pass that result itself, because its `id` may be `None`, which means no dependency.

    `attachments` takes paths, or names with their content as a dict or as pairs. Content is `bytes`, a `Path` or a
    binary file object, which is read from its current position. One that cannot seek is first copied to a temporary
    file. A file that is too large, badly named or one too many raises `ValueError` before anything is sent.
    `enqueue_in`, schedules and `on_duplicate="replace"` refuse attachments.
    """

    name: str | None
    key: str | None
    unique: bool
    dedup_key: str | None
    while_live: bool
    lane: str | None
    priority: int
    run_at: datetime | Duration | None
    expires_at: datetime | Duration | None
    scheduled_at: datetime | None
    lease: Duration
    timeout: Duration | None
    on_duplicate: Literal["skip", "replace"]
    max_delay: Duration | None
    max_attempts: int
    retryable: bool
    backoff: Literal["none"] | Duration | Mapping[Literal["initial", "max"], Duration]
    traceparent: str | None
    after: str | Added | Forked | Staged | Job | Iterable[str | Added | Forked | Staged | Job] | None
    always: bool
    ref: str | None
    attachments: Files | None
    metadata: dict[str, str]
    cost: int | None
    typed: bool | None


class NewItem(ItemOptions, total=False):
    """A payload with its settings."""

    payload: Any


def allows_no_retry(options: ItemOptions) -> bool:
    return options.get("max_attempts") == 1 or options.get("retryable") is False


def _matches(pattern: str) -> Callable[[Any], bool]:
    return lambda value: isinstance(value, str) and bool(re.fullmatch(pattern, value))


def _is_label(value: Any) -> bool:
    return _matches(r"[^\x00-\x1f\x7f-\x9f\ud800-\udfff]+")(value) and len(value.encode()) <= 512


def _is_backoff(value: Any) -> bool:
    if isinstance(value, dict):
        return value.keys() == {"initial", "max"} and all(to_seconds(span) >= 0 for span in value.values())
    return bool(value == "none")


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


def check_options(place: str, queue: str, job: dict[str, Any]) -> None:
    """Refuse the fields of an item that the ledger would refuse."""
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
