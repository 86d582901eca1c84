"""A step's result behaves like the value that its function returned, and its JSON is that of release 0.5."""

import dataclasses
import enum
from collections import Counter, OrderedDict, defaultdict, namedtuple
from datetime import datetime, time, timedelta, tzinfo
from decimal import Decimal
from typing import Any, NamedTuple
from unittest.mock import Mock
from zoneinfo import ZoneInfo

import pydantic
import pytest

from acta._worker.waits import step_values
from deploys import HOUR

BERLIN = ZoneInfo("Europe/Berlin")
NOON = datetime(2027, 3, 27, 12, tzinfo=BERLIN)


class Line(NamedTuple):
    name: str
    sizes: Any


class Level(enum.IntEnum):
    HIGH = 2


class Tone(str, enum.Enum):
    LOW = "1"


@dataclasses.dataclass(frozen=True, slots=True)
class Order:
    lines: Any


class Patch(pydantic.BaseModel, extra="allow"):
    name: str | None = None
    at: datetime | None = None
    inner: "Patch | None" = None
    data: Any = None


def kept(app, value):
    """What the first run and a replay in another process get."""
    seen, work = [], Mock(return_value=value)

    def handler(item):
        seen.append(item.step("make", lambda: work()))
        step_values.registered.clear()
        item.sleep(HOUR, step="pause")

    assert (app.play(handler).state, work.call_count, len(seen)) == ("succeeded", 1, 2)
    return seen


@pytest.mark.parametrize(
    "value",
    [
        {17: 500, "18": 1, 1.5: 2, None: 3, False: 4},
        {"z": (1,), "a": [1], "m": ()},
        {Level.HIGH: 1, Tone.LOW: 2},
        {(1, 2): (3,), Line("a", (1,)): 4, NOON: 5},
        [("a", 1), ("b", 2), ["c", 3], 4],
        (Line("a", {1: (2,)}), Decimal(1)),
        {Line("a", 1)},
        Counter([2, 2, 1]),
        OrderedDict(b=1, a=2),
        defaultdict(list, a=[1]),
        [NOON, datetime(2027, 10, 31, 2, 30, fold=1, tzinfo=BERLIN), time(9, tzinfo=BERLIN)],
        Order([("a", {1: NOON})]),
        Patch(at=NOON, data=(1, 2), more=(3,)),
        {"acta.type": (1,), "types": 2},
    ],
    ids=repr,
)
def test_a_result_keeps_its_types(app, value):
    assert [(each, repr(each)) for each in kept(app, value)] == [(value, repr(value))] * 2


def test_a_model_keeps_which_fields_were_set(app):
    for [patch] in kept(app, [Patch(name=None, inner=Patch(name="x"))]):
        assert patch.model_dump(exclude_unset=True) == {"name": None, "inner": {"name": "x"}}


def test_named_tuples_whose_classes_a_driver_has_made_keep_their_fields(app):
    rows = [namedtuple("Row", "id")(1), namedtuple("Row", "name total")("a", 2)]
    assert list(map(repr, kept(app, rows))) == [repr(rows)] * 2


def test_a_defaultdict_with_a_function_of_its_own_becomes_a_dict(app):
    assert list(map(repr, kept(app, defaultdict(lambda: 1, {1: 2})))) == ["{1: 2}"] * 2


class Headers(dict):
    def get(self, key):
        return super().get(key.lower())


class Seasonal(tzinfo):
    def utcoffset(self, at):
        return timedelta(hours=2 if 4 <= at.month <= 10 else 1)


@pytest.mark.parametrize("value", [[Headers(a=1)], NOON.replace(tzinfo=Seasonal())], ids=["dict", "zone"])
def test_a_result_that_would_behave_differently_is_refused(app, value):
    job = app.play(lambda item: item.step("make", lambda: value), max_attempts=2)
    assert (job.state, job.attempts) == ("failed", 1)
    assert "the step 'make' cannot be saved" in job.failure.message


def test_the_json_is_what_earlier_releases_read(app):
    values = {"plain": {"a": [1]}, "pairs": [("a", {17: 500})], "noon": NOON}
    app.play(lambda item: [item.step(name, lambda: value) for name, value in values.items()] and None)  # noqa: B023
    saved = app.steps
    del saved["noon"]["types"], saved["acta.wait:types:1:pairs"]
    noon = {"acta.type": "datetime", "value": "2027-03-27T12:00:00+01:00"}
    assert saved == {"plain": {"a": [1]}, "pairs": [["a", {"17": 500}]], "noon": noon}


def test_a_step_of_an_earlier_release_reads_as_before(app):
    app.start_as_released({"make": [["a", {"17": 500}]]}, {"outcome": "release"})
    app.deploy(lambda item: repr(item.step("make", pytest.fail)))
    assert app.finish() == "[['a', {'17': 500}]]"


@pytest.mark.parametrize("second", [[1], {1: 2}])
def test_the_types_of_a_discarded_result_do_not_apply_to_the_next(app, second):
    work, seen = Mock(side_effect=[(1,), second]), []

    def handler(item):
        seen.append(item.step("make", lambda: work()))
        item.sleep(HOUR, step="pause")
        raise RuntimeError

    app.play(handler)
    app.client.restart(app.id, from_step="make")
    app.driver.finish(app.id)
    assert seen == [(1,), (1,), second, second]
