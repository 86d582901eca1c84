"""A step's set has one order in every run and process."""

import copy
import dataclasses
import operator
import pickle
import sys

import pydantic
import pytest

from acta._worker.waits.step_values import freeze, thaw
from deploys import forms
from support import run

NAMES = [f"person {number * 7 % 20}" for number in range(20)]
kinds = pytest.mark.parametrize("kind", [set, frozenset])

PAYROLL = """
import sys
import acta

client = acta.Client(sys.argv[1])
worker = acta.Worker(client.queue(sys.argv[2]))

@worker.handler
def pay_all(item):
    for person in item.step("load", lambda: set("abcdefgh")):
        item.step("pay", lambda: print(person))
        item.wait_signal("next", step="pause")

for _ in range(4):
    client.signal(sys.argv[3], "next")
worker.run(wait=0)
"""


@dataclasses.dataclass
class Team:
    members: set[str]


class Club(pydantic.BaseModel):
    members: set[str]


class Absent(Exception):
    pass


def restored(kind):
    return thaw({"acta.type": kind.__name__, "value": NAMES})


def test_a_loop_over_a_set_pays_each_person_once_in_two_processes(server, client, queue):
    job = queue.enqueue()
    printed = [run(sys.executable, "-c", PAYROLL, server.url, queue.name, job.id, PYTHONHASHSEED=seed) for seed in "12"]
    assert (sorted(" ".join(printed).split()), client.job(job.id).state) == (list("abcdefgh"), "succeeded")


@kinds
def test_nested_sets_and_copies_keep_the_order(kind):
    people = restored(kind)
    nested = thaw(freeze([{"team": Team(people)}, {restored(frozenset): 1}, {restored(frozenset)}]))
    copies = [people.copy(), copy.copy(people), copy.deepcopy(people), pickle.loads(pickle.dumps(people))]
    for each in (people, nested[0]["team"].members, *copies):
        assert (list(each), each, isinstance(each, kind)) == (NAMES, kind(NAMES), True)
    assert [list(inner) for outer in nested[1:] for inner in outer] == [NAMES] * 2
    assert frozenset(NAMES) in nested[1]


@kinds
def test_a_derived_set_keeps_the_order_and_sorts_its_other_members(kind):
    people, others = restored(kind), kind([NAMES[0], *"zyx"])
    assert list(people - others) == list(people.difference(others)) == NAMES[1:]
    assert list(people | others) == list(others | people) == list(people.union(others)) == [*NAMES, *"xyz"]
    assert list(people ^ others) == [*NAMES[1:], *"xyz"]
    assert list(people & set(NAMES[5:])) == NAMES[5:]
    assert isinstance(people - others, kind)
    with pytest.raises(TypeError, match="unsupported operand"):
        operator.or_(people, ["a list"])


def test_a_changed_set_is_still_a_set():
    people = restored(set)
    untouched = people.copy()
    people.discard(NAMES[0])
    people |= {"z", "y"}
    people.add("x")
    assert (list(people), len(people), list(untouched)) == ([*NAMES[1:], *"xyz"], 22, NAMES)
    assert [people.pop() for _ in range(22)] == [*NAMES[:0:-1], *"zyx"]
    with pytest.raises(KeyError):
        people.pop()
    with pytest.raises(TypeError, match="unhashable"):
        hash(people)


@kinds
@pytest.mark.parametrize("members", [[], ["a"]])
def test_a_set_is_shown_as_usual(kind, members):
    assert repr(thaw(freeze(kind(members)))) == repr(kind(members))


def test_a_model_takes_a_steps_set():
    for club in (Club(members=restored(set)), Club.model_construct(members=restored(set))):
        assert thaw(freeze(club)) == Club(members=set(NAMES))


@forms
@kinds
def test_a_saved_error_keeps_its_set(app, form, kind):
    def count():
        raise Absent(kind(NAMES))

    async def handler(item):
        try:
            await form.step(item, "count", count)
        except Absent as error:
            runs.append(list(error.args[0]))
        await form.sleep(item)

    runs = []
    assert (app.play(form.handler(handler)).failure, runs) == (None, [list(kind(NAMES))] * 2)
