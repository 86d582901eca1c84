"""Schedules that the ledger stores, and that a server fires."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import date, datetime
from typing import Any, Literal, TypedDict

from .._encryption.cipher import Cipher
from .._items.new_items import as_typed, copy_items, encode_items, take_acceptance
from .._items.options import NewItem
from .._model.json import snapshot
from .._model.request import Operation, Request
from .._model.wire import bare_names, parse_time, segment

_ITEM_OPTIONS = (
    "name",
    "payload",
    "lane",
    "priority",
    "max_attempts",
    "retryable",
    "backoff",
    "lease",
    "timeout",
    "metadata",
    "cost",
    "typed",
)


class ScheduleOptions(TypedDict, total=False):
    """`timezone` is an IANA name. `missed` applies after an outage, `overlap` while the last job is unfinished.

    A holiday is a `date`, `"2027-03-26"`, or `"12-25"` for every year. `business_day` picks one day of each month.
    """

    timezone: str
    missed: Literal["skip", "once"]
    overlap: Literal["allow", "skip", "queue"]
    holidays: Iterable[date | str] | None
    business_day: Literal["first", "last"] | None


@dataclass(frozen=True)
class Schedule:
    """A schedule at the time it was read. `next` has its next three ticks, and none while it is paused."""

    name: str
    expression: str
    timezone: str
    job: str | None
    paused: bool
    next: list[datetime]
    last_job: str | None
    holidays: list[str] = field(default_factory=list)
    business_day: str | None = None

    @classmethod
    def _parse(cls, raw: dict[str, Any]) -> "Schedule":
        ticks = [parse_time(tick) for tick in raw["next"]]
        return cls(
            raw["name"],
            raw["schedule"],
            raw["timezone"],
            raw.get("job"),
            raw["paused"],
            ticks,
            raw.get("lastJob"),
            raw.get("holidays", []),
            raw.get("businessDay"),
        )


class Declaration:
    """A schedule that the client has checked and encoded, so that later changes to its item do not reach it."""

    def __init__(
        self, cipher: Cipher, path: str, name: str, expression: str, item: NewItem | None, options: ScheduleOptions
    ) -> None:
        self.title = f"the schedule {name!r}"
        self._body = snapshot({"schedule": expression, **_encode_item(cipher, item), **_encode_options(options)})
        self.key = _path(path, name)
        self._headers = bare_names(path)

    def store(self) -> Operation[Schedule]:
        return Schedule._parse((yield Request("PUT", self.key, self._body, headers=self._headers)))


def remove(path: str, name: str) -> Operation[None]:
    yield Request("DELETE", _path(path, name), headers=bare_names(path))


def read_all() -> Operation[list[Schedule]]:
    return [Schedule._parse(raw) for raw in (yield Request("GET", "/schedules"))["items"]]


def _encode_item(cipher: Cipher, item: NewItem | None) -> dict[str, Any]:
    (item,) = copy_items([item or {}], {})
    if others := {option for option, value in item.items() if value is not None}.difference(_ITEM_OPTIONS):
        raise TypeError(f"a scheduled item cannot have {min(others)!r}; its options are {', '.join(_ITEM_OPTIONS)}")
    is_accepted = take_acceptance(item)
    (job,) = encode_items(cipher.encrypt_items([as_typed(item) if is_accepted else item]))
    return {"job": job.pop("name", None), **job}


def _encode_options(options: ScheduleOptions) -> dict[str, Any]:
    encoded: dict[str, Any] = {**options}
    if isinstance(days := encoded.pop("holidays", None), str | date):
        raise TypeError(f"holidays must be a list, such as [{days!r}]")
    if days is not None and (holidays := [str(day) for day in days]):
        encoded["holidays"] = holidays
    if (business_day := encoded.pop("business_day", None)) is not None:
        encoded["businessDay"] = business_day
    return encoded


def _path(queue_path: str, name: str) -> str:
    return f"{queue_path}/schedules/{segment('schedule name', name)}"
