import dataclasses
import enum
import pickle
import sys
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import pydantic
import pytest

import acta
from acta._worker.waits import step_values
from acta._worker.waits.saved_sets import plain_type
from support import run

AT = datetime(2026, 3, 1, 9, 30, 0, 5, timezone(timedelta(hours=5, minutes=45)))
ID = UUID(int=7)


class Colour(enum.Enum):
    RED = "red"


class Customer(pydantic.BaseModel):
    id: UUID
    full_name: str = pydantic.Field(alias="fullName")


@dataclasses.dataclass(frozen=True, slots=True)
class Receipt:
    amount: Decimal
    customer: Customer


CUSTOMER = Customer(id=ID, fullName="North")
VALUES = [
    (AT, "2026-03-01T09:30:00.000005+05:45"),
    (date(2026, 3, 1), "2026-03-01"),
    (time(9, 30), "09:30:00"),
    (timedelta(seconds=1.5), 1.5),
    (Decimal("0.10"), "0.10"),
    (ID, str(ID)),
    (Path("a"), "a"),
    (Colour.RED, "red"),
    ({"b", "a"}, ["a", "b"]),
    ({ID: [Decimal(1)]}, {str(ID): ["1"]}),
    ({"acta.type": "decimal", "value": "1"}, {"acta.type": "decimal", "value": "1"}),
    (Receipt(Decimal(2), CUSTOMER), {"amount": "2", "customer": {"id": str(ID), "fullName": "North"}}),
]


@pytest.mark.parametrize(("value", "plain"), VALUES)
def test_payloads_and_outputs_are_plain_json_and_steps_keep_their_types(client, queue, value, plain):
    job, seen = queue.enqueue(value, backoff="none"), []
    for item in queue.items():
        with item:
            seen.append(item.step("make", lambda: value if not seen else None))
            step_values.registered.clear()  # As in another process.
            assert item.attempts == 2
            item.output = value
    assert (seen, set(map(plain_type, seen))) == ([value, value], {type(value)})
    assert client.job(job.id).payload == client.result(job.id, timeout=0) == plain


def test_a_saved_class_is_never_imported_or_called():
    for name in ("wave:Wave_read", "subprocess:Popen"):
        with pytest.raises(acta.ActaError, match="has not imported"):
            step_values.thaw({"acta.type": "instance", "class": name, "value": {}})
    assert "wave" not in sys.modules


@pytest.mark.parametrize("kind", ["plain", "transactions", "jobs"])
@pytest.mark.parametrize("place", ["step", "output"])
@pytest.mark.parametrize("result", [object(), float("nan"), "x" * 2**21], ids=["object", "nan", "huge"])
def test_work_whose_result_cannot_be_saved_runs_once(client, queue, kind, place, result):
    queue = client.queue(queue.name.replace("transactions", kind))
    job, charges, worker = queue.enqueue(max_attempts=3, backoff="none"), [], acta.Worker(queue)

    def charge():
        charges.append(1)
        return result

    worker.handler(lambda item: item.step("charge", charge) if place == "step" else charge())
    worker.run(wait=0)
    assert (len(charges), client.job(job.id).state) == (1, "failed")
    assert place == "output" or "the step 'charge' cannot be saved" in client.job(job.id).failure.message
    client.restart(job.id)
    worker.run(wait=0)
    assert len(charges) == 2


class Declined(acta.BusinessException):
    def __init__(self, card, reason):
        super().__init__(f"{card}: {reason}", "DECLINED", {"card": card})


def test_errors_survive_pickling(client, queue):
    job = client.job(queue.enqueue().id)
    errors = [acta.ApiError("is empty", 400, "invalid", "lane"), Declined(1, "expired"), acta.JobFailed(job)]
    kinds = [
        kind for kind in map(vars(acta).get, acta.__all__) if isinstance(kind, type) and issubclass(kind, Exception)
    ]
    errors += [kind("text") for kind in kinds if kind not in (acta.ApiError, acta.JobFailed)]
    for error in errors:
        copy = pickle.loads(pickle.dumps(error))
        assert (type(copy), str(copy), repr(vars(copy))) == (type(error), str(error), repr(vars(error)))


@pytest.mark.parametrize("field", ["key", "lane", "name", "status"])
def test_an_empty_filter_matches_nothing(queue, field):
    queue.enqueue()
    assert list(queue.find(**{field: ""})) == []


def test_optional_packages_are_not_needed(server):
    code = """
import sys
sys.modules.update(opentelemetry=None, pytest=None)
import acta, acta.testing
queue = acta.Client().queue("plain/bare")
queue.enqueue()
for item in queue.items():
    with item:
        print(sorted({"django", "psycopg", "pydantic", "sqlalchemy"} & set(sys.modules)))
"""
    assert run(sys.executable, "-c", code) == "[]\n"
