"""A later run gets the error that a step has raised."""

import json
import subprocess
from dataclasses import dataclass
from decimal import Decimal

import httpx
import psycopg2.errors
import pydantic
import pytest
import sqlalchemy

import acta
from acta._model.errors import make_queue_full
from deploys import HOUR
from shops import raising


@dataclass(frozen=True)
class Frozen(Exception):
    amount: Decimal


class WithSlots(Exception):
    __slots__ = ("card",)

    def __init__(self, *, card):
        super().__init__("declined", (1, {2: b"x"}))
        self.card = card


class Declined(acta.BusinessException):
    pass


class FromResponse(Exception):
    response = None

    def __init__(self):
        self.response = httpx.Response(404, text="gone")

    def __str__(self):
        return self.response.text


class Order(pydantic.BaseModel):
    total: int = pydantic.Field(gt=0)


def raised_by(work):
    try:
        work()
    except Exception as error:
        return error


ERRORS = {
    "builtin": (KeyError("order"), ["args"]),
    "os": (FileNotFoundError(2, "No such file", "a.pdf"), ["errno", "filename"]),
    "stop": (StopIteration(3), ["value"]),
    "unicode": (raised_by(b"\xff".decode), ["object", "start"]),
    "json": (raised_by(lambda: json.loads("{")), ["pos", "doc"]),
    "process": (subprocess.CalledProcessError(3, ["ls", "-l"], b"out"), ["returncode", "cmd", "stdout"]),
    "frozen": (Frozen(Decimal("0.10")), ["amount"]),
    "slots": (WithSlots(card=None), ["card", "args"]),
    "business": (acta.BusinessException("no funds", "FUNDS", {"short": 5}), ["code", "details"]),
    "own business": (Declined("no funds", 51), ["code"]),
    "system": (acta.SystemException("busy", "429", None, "5s"), ["code", "retry_after"]),
    "timeout": (acta.StepTimedOut("late"), ["code"]),
    "api": (acta.ApiError("is empty", 400, "invalid", "lane"), ["status", "field"]),
    "full": (make_queue_full(psycopg2.errors.DatabaseError("full"), "it is full"), ["status"]),
    "database": (psycopg2.errors.UniqueViolation("duplicate key"), ["pgcode"]),
    "wrapped": (sqlalchemy.exc.IntegrityError("INSERT", (1,), KeyError("id")), ["statement", "params"]),
    "validation": (raised_by(lambda: Order(total=0)), ["title"]),
}


def replayed(app, error, read=lambda error: None, **options):
    """The job, and the error of its second run."""

    def handler(item):
        try:
            item.step("card", raising(error) if item.fence == 1 else pytest.fail, **options)
        except Exception as caught:
            errors.append(caught)
            item.sleep(HOUR, step="pause")
            return read(caught)

    errors = []
    return app.play(handler, max_attempts=3), errors[-1]


def test_an_error_keeps_its_class_its_message_and_its_data(app):
    for name, (error, attributes) in ERRORS.items():
        job, again = replayed(app, error)
        assert (job.state, type(again), str(again), again is error) == ("succeeded", type(error), str(error), False), (
            name
        )
        assert [getattr(again, each) for each in attributes] == [getattr(error, each) for each in attributes], name


def test_a_group_and_a_cause_keep_their_errors(app):
    group = getattr(__import__("builtins"), "ExceptionGroup", None) or pytest.skip("needs ExceptionGroup")
    error = group("two", [KeyError(1), Frozen(Decimal(2))])
    error.__cause__ = OSError(28, "full")
    _, again = replayed(app, error)
    assert (repr(again), again.__cause__.errno) == (repr(error), 28)


def test_a_part_that_could_not_be_saved_keeps_its_numbers(app):
    job, again = replayed(app, FromResponse(), lambda error: [error.response.status_code, str(error)])
    assert isinstance(again, FromResponse) and job.output == [404, "gone"]


@pytest.mark.parametrize(
    "read", [lambda error: getattr(error.response, "text", None), lambda error: not error.response]
)
def test_a_part_that_could_not_be_saved_does_not_read_as_something_else(app, read):
    job, _ = replayed(app, FromResponse(), read)
    assert (job.failure.code, job.raw["fence"]) == ("unknown-error-class", 2)
    assert "reads the Response in its error, which could not be saved" in job.failure.message


def test_a_class_that_cannot_be_found_fails_the_job_until_it_is_declared(app):
    class Local(Exception):
        pass

    def declaring(errors):
        def handler(item):
            try:
                item.step("card", raising(Local()), errors=errors)
            except Local:
                item.sleep(HOUR, step="pause")
                return "invoiced"
            except Exception:
                return "another path"

        return handler

    job = app.play(declaring([]), max_attempts=3)
    assert (job.failure.code, job.raw["fence"]) == ("unknown-error-class", 2)
    assert "`errors=[Local]`" in job.failure.message and "jobs restart" in job.failure.message
    app.client.restart(app.id)
    app.deploy(declaring([Local]))
    assert app.finish() == "invoiced"


@pytest.mark.parametrize(
    ("saved", "expected"),
    [
        ({"kind": "business", "class": {"language": "typescript", "name": "Declined"}}, "BusinessException"),
        ({"kind": "system"}, "SystemException"),
        ({"kind": "system", "code": "step-timeout"}, "StepTimedOut"),
        ({"kind": "system", "class": {"language": "typescript", "name": "Declined"}}, None),
        ({"kind": "system", "class": {"language": "python", "name": "this:Zen", "args": [], "attributes": {}}}, None),
    ],
)
def test_a_failure_that_another_worker_has_saved(app, saved, expected, capsys):
    def handler(item):
        try:
            item.step("card", pytest.fail)
        except Exception as error:
            return type(error).__name__

    app.start_as_released({"acta.wait:failed:card": {"message": "no", **saved}}, {"outcome": "release"})
    app.deploy(handler, raise_errors=False)
    assert (app.job.output, app.job.failure and app.job.failure.code) == (
        expected,
        None if expected else "unknown-error-class",
    )
    assert "Zen" not in capsys.readouterr().out
