import asyncio
import sys
from dataclasses import dataclass
from datetime import date
from decimal import Decimal

import pydantic
import pytest

import acta
from support import eventually, run


class Line(pydantic.BaseModel, strict=True):
    amount: Decimal = pydantic.Field(gt=0, alias="Amount")


@dataclass
class Invoice:
    total: Decimal
    due: date


@pytest.fixture
def worker(queue):
    return acta.Worker(queue)


@pytest.fixture
def bill(worker):
    @worker.task(max_attempts=2)
    def bill(lines: list[Line], due: date, *, fee: Decimal = Decimal("0.10")) -> Invoice:
        """Adds up."""
        return Invoice(sum(line.amount for line in lines) + fee, due)

    return bill


DUE, LINES = date(2026, 5, 1), [Line(Amount=Decimal("1.10"))]


def test_a_task_gets_and_returns_its_types(client, worker, bill):
    added = bill.using(key="k").enqueue(LINES, DUE)
    worker.run(wait=0)
    job = client.job(added.id)
    assert (job.name, job.key, job.raw["maxAttempts"]) == ("bill", "k", 2)
    assert job.payload == {"lines": [{"Amount": "1.10"}], "due": "2026-05-01"}
    assert bill.result(added.id) == bill(LINES, DUE) == Invoice(Decimal("1.20"), DUE)
    assert (bill.__doc__, "key" in bill.item(LINES, DUE)) == ("Adds up.", False)


def test_an_async_task_reaches_its_item(worker, bill):
    @worker.task(name="bill-all")
    async def bill_all(count: int, self=None) -> Decimal:
        item = acta.current_item()
        await item.aio.spawn("bills", [bill.item(LINES, DUE)] * count)
        children = await item.aio.wait_for_children(step="children")
        return sum([Decimal(child.output["total"]) async for child in children.results()])

    async def main():
        added = await bill_all.enqueue_async(3, self="an argument like any other")
        await worker.run_async(wait=0)
        return await bill_all.result_async(added.id)

    assert asyncio.run(main()) == Decimal("3.60")
    with pytest.raises(acta.ActaError, match="no item"):
        acta.current_item()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"lines": []}, "missing a required argument: 'due'"),
        ({"lines": [], "due": "2026-05-01", "other": 1}, "unexpected keyword argument 'other'"),
        ({"lines": [], "due": "confidential"}, "due: Input should be a valid date"),
        ({"lines": [{"Amount": Decimal(-1)}], "due": "2026-05-01"}, "lines.0"),
    ],
)
def test_bad_arguments_are_refused_by_enqueue_and_are_final_in_the_worker(
    client, queue, worker, bill, arguments, message
):
    with pytest.raises((TypeError, ValueError), match=message):
        bill.enqueue(**arguments)
    added = queue.enqueue(arguments, name="bill")
    worker.run(wait=0)
    job = client.job(added.id)
    assert (job.status, job.attempts, job.failure.code) == ("business-exception", 1, "invalid-payload")
    assert message in job.failure.message
    assert "confidential" not in job.failure.message


def test_a_function_that_cannot_be_a_task_is_explained(worker):
    def takes_an_item(item: acta.Item):
        pass

    def takes_a_number(number: float):
        pass

    with pytest.raises(TypeError, match="name each argument"):
        worker.task(lambda *numbers: None)
    with pytest.raises(TypeError, match="current_item"):
        worker.task(takes_an_item).enqueue(None)
    with pytest.raises(TypeError, match="'attempts'"):
        worker.task(attempts=1)(takes_a_number)
    with pytest.raises(ValueError, match="number"):
        worker.task(takes_a_number).enqueue(float("nan"))


@pytest.mark.full
def test_a_type_checker_finds_wrong_arguments(tmp_path):
    code = """
import acta
worker = acta.Worker(acta.AsyncClient().queue("q"))

@worker.task
def double(number: int) -> int: ...

@worker.task(lane="a")
async def greet(name: str) -> str: ...

async def main(item: acta.Item) -> None:
    number: int = double.result(double.using(key="k").enqueue(1).id)
    text: str = await greet.result_async((await greet.enqueue_async(name="a")).id)
    text = await item.aio.step("s", lambda: greet("a")) + await item.step("s", lambda: greet("a"))
    double.enqueue("1")  # wrong
    double.using(queue="q")  # wrong
    greet.enqueue_in(None)  # wrong
    number = greet.result("id")  # wrong
"""
    (tmp_path / "app.py").write_text(code)
    report = run(sys.executable, "-m", "mypy", "--disable-error-code=empty-body", "app.py", cwd=tmp_path, status=1)
    found = {int(line.split(":")[1]) for line in report.splitlines() if ": error:" in line}
    assert found == {number for number, line in enumerate(code.splitlines(), 1) if line.endswith("# wrong")}, report


def test_a_task_is_scheduled_from_code(client, queue, worker, bill):
    for _ in range(2):
        schedule = queue.schedule(queue.name[-8:], "@every 1s", bill.item(LINES, DUE), overlap="skip")
    assert (schedule.job, len(schedule.next)) == ("bill", 3)
    assert schedule.name in [other.name for other in client.schedules()]
    last = eventually(lambda: next(other.last_job for other in client.schedules() if other.name == schedule.name))
    asyncio.run(acta.AsyncClient().queue(queue.name).unschedule(schedule.name))
    worker.run(wait=0)
    assert (bill.result(last).due, client.job(last).raw["maxAttempts"]) == (DUE, 2)
    assert client.job(last).scheduled_at is not None
    assert schedule.name not in [other.name for other in client.schedules()]
    with pytest.raises(TypeError, match="cannot have 'run_at'"):
        queue.schedule("s", "@daily", {"run_at": 5})


def test_a_schedule_takes_holidays_and_a_business_day(queue):
    name = queue.name[-8:]
    schedule = queue.schedule(name, "0 6 * 12 0-6", holidays=[date(2027, 3, 26), "12-31"], business_day="last")
    assert (schedule.holidays, schedule.business_day) == (["12-31", "2027-03-26"], "last")
    assert [(tick.month, tick.day) for tick in schedule.next] == [(12, 30)] * 3
    schedule = queue.schedule(name, "@yearly", holidays=[], business_day=None)
    assert (schedule.holidays, schedule.business_day) == ([], None)
    queue.unschedule(name)
    with pytest.raises(TypeError, match="holidays must be a list"):
        queue.schedule(name, "@daily", holidays="12-25")


def test_a_bad_job_name_is_refused_before_any_claim(worker):
    def _send():
        pass

    with pytest.raises(ValueError, match="invalid job name '_send'"):
        worker.task(_send)
    worker.handler("a b")(print)
    with pytest.raises(ValueError, match="invalid job name 'a b'"):
        worker.run(wait=0)


def test_an_undefined_annotation_affects_only_its_own_value(client, worker):
    @worker.task
    def count(number: "int", hint: "Absent" = None) -> "Absent":  # noqa: F821
        return number

    added = count.enqueue(1)
    worker.run(wait=0)
    assert client.result(added.id, timeout=0) == 1
    with pytest.raises(TypeError, match="the type of 'hint'"):
        count.enqueue(1, 2)


def test_a_result_is_stored_through_the_return_type(client, worker, caplog):
    @worker.task
    def reverse(content: bytes) -> bytes:
        return content[::-1]

    @worker.task
    async def split(content: bytes) -> list[bytes]:
        return [content]

    @worker.task
    def mistyped() -> int:
        return "text"

    jobs = reverse.enqueue(b"\xff\0"), split.enqueue(b"\xfe"), mistyped.enqueue()
    worker.run(wait=0)
    assert (reverse.result(jobs[0].id, 0), split.result(jobs[1].id, 0)) == (b"\0\xff", [b"\xfe"])
    assert client.result(jobs[2].id, 0) == "text"
    assert "mistyped does not fit its type" in caplog.text


CELL = """
@worker.{decorator}
def price({argument}):
    return {value}
"""


@pytest.mark.parametrize(("decorator", "argument"), [("task", ""), ("handler('price')", "item")])
def test_a_cell_that_runs_again_replaces_its_function(client, queue, worker, decorator, argument):
    notebook = {"__name__": "__main__", "worker": worker}
    for value in 1, 1, 2:
        exec(CELL.format(decorator=decorator, argument=argument, value=value), notebook)
    job = queue.enqueue({}, name="price")
    worker.run(wait=0)
    assert client.result(job.id, 0) == 2


TASK = CELL.format(decorator="task(name='price')", argument="", value=1)
FACTORY = "def make():\n    def price(): pass\n    return price\nworker.task(make())"


@pytest.mark.parametrize(
    "cells",
    [
        [("a", TASK + TASK)],
        [("a", TASK), ("b", TASK)],
        [("a", TASK), ("a", TASK.replace("def price", "def cost"))],
        [("a", FACTORY), ("a", FACTORY)],
    ],
    ids=["one module", "two modules", "two names", "factory"],
)
def test_another_function_cannot_take_a_tasks_name(worker, cells):
    modules = {name: {"__name__": name, "worker": worker} for name, _ in cells}
    with pytest.raises(ValueError, match="already a handler for price"):
        for name, source in cells:
            exec(source, modules[name])
