"""A task's argument arrives equal to what was passed, or its enqueue is refused."""

import asyncio
import sqlite3
from collections import OrderedDict
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from enum import Enum, IntEnum
from inspect import Parameter
from typing import Any

import pytest
from pydantic import BaseModel, SecretStr

import acta

UNANNOTATED = Parameter.empty


class Colour(Enum):
    RED = "red"


class Size(IntEnum):
    SMALL = 1


@dataclass
class Point:
    x: int


class Order(BaseModel):
    notes: dict[str, Any]


def task_of(worker, annotation):
    def keep(extra):
        return repr(extra)

    if annotation is not UNANNOTATED:
        keep.__annotations__["extra"] = annotation
    return worker.task(keep)


@pytest.fixture
def worker(queue):
    return acta.Worker(queue)


@pytest.mark.parametrize("annotation", [UNANNOTATED, Any, object, dict, dict[str, Any], dict | None], ids=str)
@pytest.mark.parametrize(
    "value",
    [
        {1: 2},
        {1: "a", "1": "b"},
        Decimal(1),
        date(2027, 1, 5),
        (1, 2),
        {1},
        b"a",
        Colour.RED,
        Point(1),
        Order(notes={}),
    ],
    ids=repr,
)
def test_a_value_that_would_change_is_refused(worker, annotation, value):
    with pytest.raises(ValueError, match="annotate the parameter 'extra'"):
        task_of(worker, annotation).item({"inner": [value]})


@pytest.mark.parametrize(
    ("annotation", "value", "message"),
    [
        (UNANNOTATED, Decimal(1), "this Decimal would be read back as str"),
        (UNANNOTATED, {"counts": {1: 2}}, "the dict at counts would be read back with other keys"),
        (list, [(1, 2)], "the tuple at 0 would be read back as list"),
        (Order, Order(notes={"size": (1, 2)}), "the tuple at notes.size would be read back as list"),
    ],
)
def test_a_refusal_names_the_place(worker, annotation, value, message):
    with pytest.raises(ValueError, match=f"keep: extra: {message}; annotate"):
        task_of(worker, annotation).item(value)


@pytest.mark.parametrize("annotation", [UNANNOTATED, dict], ids=str)
@pytest.mark.parametrize("value", [Decimal(1), SecretStr("confidential")], ids=repr)
def test_a_refusal_quotes_nothing_that_would_be_encrypted(queue, annotation, value):
    with acta.Client(middleware=[acta.Encryption("A" * 43 + "=")]) as client:
        task = task_of(acta.Worker(client.queue(queue.name)), annotation)
        with pytest.raises(ValueError, match="annotate the parameter 'extra'") as refusal:
            task.item({"confidential": value})
    assert "confidential" not in str(refusal.value)


def test_every_enqueue_refuses(worker):
    task = task_of(worker, UNANNOTATED)
    with closing(sqlite3.connect(":memory:")) as connection:
        for enqueue in (
            task.enqueue,
            task.using(lane="a").enqueue,
            lambda value: asyncio.run(task.enqueue_async(value)),
            lambda value: task.enqueue_in(connection, value),
            lambda value: asyncio.run(task.enqueue_in_async(connection, value)),
        ):
            with pytest.raises(ValueError, match="annotate the parameter 'extra'"):
                enqueue({1: 2})


@pytest.mark.parametrize(
    ("annotation", "value", "arrived"),
    [
        (UNANNOTATED, {"a": [None, True, 2**70, 0.1, "ü"]}, {"a": [None, True, 2**70, 0.1, "ü"]}),
        (UNANNOTATED, OrderedDict(size=Size.SMALL), {"size": 1}),
        (dict[int, Decimal], {1: Decimal(2)}, {1: Decimal(2)}),
        (tuple[int, Any], (1, [2]), (1, [2])),
        (Sequence[int], (1, 2), [1, 2]),
    ],
    ids=repr,
)
def test_an_equal_or_declared_value_arrives(worker, annotation, value, arrived):
    task = task_of(worker, annotation)
    job = task.enqueue(value)
    worker.run(wait=0)
    assert task.result(job.id, 0) == repr(arrived)


def test_a_result_that_changes_is_reported_like_one_that_does_not_fit(worker, caplog):
    @worker.task
    def total(is_exact):
        return {"sum": Decimal(1) if is_exact else 1}

    def result_of(is_exact):
        job = total.enqueue(is_exact)
        worker.run(wait=0)
        return total.result(job.id, 0)

    assert (result_of(False), caplog.text) == ({"sum": 1}, "")
    assert result_of(True) == {"sum": "1"}
    assert "the result of total does not fit its type: return: the Decimal at sum" in caplog.text
