"""A pydantic value arrives unchanged, or is refused."""

from datetime import datetime
from decimal import Decimal
from typing import Annotated, Any, Generic, TypeVar
from zoneinfo import ZoneInfo

import pydantic
import pytest
from pydantic import AfterValidator, AliasPath, BaseModel, Field, HttpUrl, SecretBytes, SecretStr

import acta
from acta._worker.waits import step_values

T = TypeVar("T")


class Login(BaseModel):
    password: SecretStr
    key: SecretBytes = SecretBytes(b"key")
    site: HttpUrl = HttpUrl("https://shop.example/")
    ports: tuple[int, int] = (1, 2)


class Renamed(BaseModel, extra="allow"):
    user_id: int = Field(0, serialization_alias="userId")
    city: str = Field("", validation_alias=AliasPath("address", "city"))
    count: int = None


class Excluded(BaseModel):
    note: str = Field("", exclude=True)


class Page(BaseModel, Generic[T]):
    rows: list[T]


class Animal(BaseModel):
    name: str


class Dog(Animal):
    breed: str


class Home(BaseModel):
    pets: list[Animal]


class Loose(BaseModel):
    data: dict[str, Any]


class Taxed(BaseModel):
    amount: Annotated[int, AfterValidator(lambda amount: amount * 2)]


class Binary(BaseModel):
    content: bytes


LOGIN, DOG = Login(password="hunter2"), Dog(name="Rex", breed="pug")
KEPT = [
    LOGIN,
    Renamed(user_id=7, address={"city": "Oslo"}),
    Excluded(note="n"),
    Page[Login](rows=[LOGIN]),
    pydantic.RootModel[list[SecretStr]]([SecretStr("a")]),
]
KEPT_BY_STEPS = [Home(pets=[DOG]), Loose(data={"amount": Decimal(1)}), Taxed(amount=1), Binary(content=b"\xff")]


def name_of(value):
    return type(value).__name__


def echo_task(queue, annotation):
    def echo(value: annotation) -> annotation:
        return value

    worker = acta.Worker(queue)
    return worker, worker.task(echo)


@pytest.mark.parametrize("value", KEPT + KEPT_BY_STEPS, ids=name_of)
def test_a_step_keeps_a_model(queue, value):
    seen = []
    queue.enqueue(backoff="none")
    for item in queue.items():
        with item:
            seen.append(item.step("make", lambda: value if not seen else None))
            step_values.registered.clear()  # As in another process.
            assert item.attempts == 2
    assert seen == [value, value]


@pytest.mark.parametrize("value", [*KEPT, SecretStr("hunter2")], ids=name_of)
def test_a_task_keeps_a_model(queue, value):
    worker, echo = echo_task(queue, type(value))
    added = echo.enqueue(value)
    worker.run(wait=0)
    assert echo.result(added.id, timeout=0) == value


@pytest.mark.parametrize(
    ("annotation", "value", "message"),
    [
        (Animal, DOG, "this Dog would be read back as Animal"),
        (Home, KEPT_BY_STEPS[0], "the Dog at pets.0"),
        (Loose, KEPT_BY_STEPS[1], "the Decimal at data.amount would be read back as str"),
        (Taxed, KEPT_BY_STEPS[2], "the int at amount"),
        (Any, LOGIN, "holds a secret"),
    ],
)
def test_an_argument_that_would_change_is_refused(queue, annotation, value, message):
    with pytest.raises(ValueError, match=message):
        echo_task(queue, annotation)[1].enqueue(value)


def test_a_repeated_local_time_is_no_change(queue):
    at = datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"), fold=1)
    assert echo_task(queue, datetime)[1].item(at)["payload"] == {"value": "2026-10-25T02:30:00+01:00"}


def test_a_step_that_would_change_is_refused(client, queue):
    job = queue.enqueue()
    for item in queue.items():
        with item:
            item.step("make", lambda: Loose(data={"counts": {1: 2}}))
    assert "the dict at data.counts would be read back" in client.job(job.id).failure.message


def test_a_payload_never_holds_a_masked_secret(queue):
    with pytest.raises(ValueError, match="holds a secret"):
        queue.enqueue({"logins": Page[Login](rows=[LOGIN])})
    queue.enqueue(Animal(name="*" * 10))


def test_a_declared_secret_is_stored_in_plain_text(client, queue):
    worker, echo = echo_task(queue, Login)
    added = echo.enqueue(LOGIN)
    worker.run(wait=0)
    job = client.job(added.id)
    assert job.payload["value"]["password"] == job.output["password"] == "hunter2"
    assert step_values.freeze(LOGIN)["typed"]["password"] == "hunter2"


@pytest.mark.parametrize("secret", [SecretStr("hunter2"), SecretBytes(b"hunter2")], ids=name_of)
def test_an_undeclared_secret_is_refused(queue, secret):
    for store in (queue.enqueue, echo_task(queue, Any)[1].enqueue, step_values.freeze):
        with pytest.raises((TypeError, ValueError)) as refusal:
            store(secret)
        assert "hunter2" not in str(refusal.value)
