"""What each way of ending a Robocorp task records."""

import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from endings import endings
from support import TIMEOUT, run

HEAD = """import itertools, signal, sys
from robocorp.tasks import task
from robocorp.workitems import ApplicationException, BusinessException, inputs, outputs
@task
def work():
"""
TASK = ("-m", "robocorp.tasks", "run", "tasks.py")
SCRIPT = ("-c", "import tasks; tasks.work()")
LOOP = "for item in inputs:\n  "
CAUGHT = "try:\n  for item in inputs: 1 / 0\nexcept Exception: pass\n"

DIVISION = ("system", "ZeroDivisionError", "division by zero")
EXIT = ("system", "SystemExit", "sys.exit(3)")
LEFT = ("system", "left-open", "item.done()")


@pytest.fixture
def robot(queue, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("RC_WORKITEM_ADAPTER", "acta.robocorp.ActaAdapter")
    monkeypatch.setenv("ACTA_INPUT_QUEUE", queue.name)

    def start(body, status=0, runner=TASK, **env):
        Path("tasks.py").write_text(HEAD + textwrap.indent(body, "  "))
        # Cached bytecode would hide a new body of the same length that is written in the same second.
        return run(sys.executable, "-B", *runner, status=status, **env)

    return start


@pytest.mark.parametrize(
    ("runner", "body", "status", "expected"),
    [
        (TASK, LOOP + "1 / 0", 1, DIVISION),
        (TASK, LOOP + "with item: 1 / 0", 1, DIVISION),
        (TASK, "for item in (each for each in inputs): 1 / 0", 1, DIVISION),
        (TASK, "kept = iter(inputs)\nfor item in kept: 1 / 0", 1, DIVISION),
        (TASK, "inputs.current; 1 / 0", 1, DIVISION),
        (TASK, LOOP + "raise BusinessException('too low', 'LOW')", 1, ("business", "LOW", "too low")),
        (TASK, LOOP + "raise ApplicationException('down', 'BANK')", 1, ("system", "BANK", "down")),
        (TASK, CAUGHT, 0, ("system", None, "with item:")),
        (TASK, LOOP + "sys.exit(3)", 3, EXIT),
        (TASK, LOOP + "with item: sys.exit(3)", 3, EXIT),
        (TASK, "inputs.current; sys.exit(3)", 3, EXIT),
        (TASK, LOOP + "sys.exit(0)", 0, LEFT),
        (TASK, LOOP + "return item.id", 0, LEFT),
        (TASK, LOOP + "break\n1 / 0", 1, LEFT),
        (TASK, "for item in (each for each in inputs): break", 0, LEFT),
        (TASK, "for item in itertools.islice(inputs, 1): pass", 0, LEFT),
        (SCRIPT, LOOP + "1 / 0", 1, DIVISION),
        (SCRIPT, LOOP + "break", 0, LEFT),
    ],
)
@pytest.mark.full
def test_an_unfinished_input_records_why(robot, queue, runner, body, status, expected):
    queue.enqueue_many([{"max_attempts": 1}] * 2)
    robot(body, status, runner)
    untouched, job = queue.find()
    kind, code, message = expected
    assert (job.state, job.failure.kind, job.failure.code, untouched.attempts) == ("failed", kind, code, 0)
    assert message in job.failure.message
    assert "GeneratorExit" not in str(job.failure)
    if kind == "system" and code:
        assert "tasks.py" in job.failure.details["traceback"]


@pytest.mark.full
def test_a_failure_after_a_stop_signal_uses_no_attempt(robot, client, queue):
    job, _ = queue.enqueue_many([{"max_attempts": 1}] * 2)
    robot(LOOP + "signal.raise_signal(signal.SIGTERM); 1 / 0", 1)
    assert ([(each.state, each.attempts) for each in queue.find()], endings(client, job)) == (
        [("ready", 0)] * 2,
        ["interrupted"],
    )


@pytest.mark.parametrize(
    ("body", "status", "states"),
    [
        ("1 / 0\n" + LOOP + "pass", 1, ["ready", "ready"]),
        (LOOP + "pass\n1 / 0", 1, ["succeeded", "succeeded"]),
        (LOOP + "with item: break\n1 / 0", 1, ["ready", "succeeded"]),
        (LOOP + "item.done(); sys.exit(3)", 3, ["ready", "succeeded"]),
        (LOOP + "raise KeyboardInterrupt", -2, ["ready", "ready"]),
        (CAUGHT + LOOP + "pass", 0, ["succeeded", "failed"]),
    ],
)
@pytest.mark.full
def test_a_failure_reaches_no_other_input(robot, queue, body, status, states):
    queue.enqueue_many([{"max_attempts": 1}] * 2)
    robot(body, status)
    assert [job.state for job in queue.find()] == states


def assert_retried_after(robot, queue, body, runner=TASK):
    queue.enqueue_many([{"max_attempts": 2, "backoff": "none"}] * 2)
    robot(body, 0, runner)
    assert [(job.state, job.attempts) for job in queue.find()] == [("ready", 0), ("ready", 1)]
    robot(LOOP + "pass")
    assert [(job.state, job.attempts) for job in queue.find()] == [("succeeded", 1), ("succeeded", 2)]


def test_an_input_is_retried_after_break(robot, queue):
    assert_retried_after(robot, queue, LOOP + "break")


@pytest.mark.parametrize(
    ("runner", "body"),
    [
        (TASK, LOOP + "return"),
        (TASK, LOOP + "sys.exit()"),
        (TASK, LOOP + "with item: sys.exit(0)"),
        (TASK, "inputs.current; sys.exit(0)"),
        (TASK, "for number, item in enumerate(inputs): break"),
        (TASK, "for item in itertools.islice(inputs, 1): pass"),
        (TASK, "kept = iter(inputs); next(kept); kept.close()"),
        (TASK, "any(True for item in inputs)"),
        (TASK, "def each():\n  for item in inputs:\n    with item: yield item\nfor item in each(): break"),
        (SCRIPT, LOOP + "break"),
        (SCRIPT, LOOP + "sys.exit(0)"),
    ],
)
@pytest.mark.full
def test_an_input_is_retried_after_any_other_early_end(robot, queue, runner, body):
    assert_retried_after(robot, queue, body, runner)


@pytest.mark.parametrize("ending", ["break", "sys.exit(0)"])
@pytest.mark.full
def test_a_task_that_passes_warns_of_the_input_that_it_left_open(robot, queue, ending):
    job = queue.enqueue()
    Path("tasks.py").write_text(HEAD + textwrap.indent(LOOP + ending, "  "))
    done = subprocess.run([sys.executable, *TASK], capture_output=True, text=True, timeout=TIMEOUT, check=True)
    assert f"{job.id} has failed its attempt" in done.stderr and "item.done()" in done.stderr


def test_a_start_input_reports_its_exception_and_keeps_its_outputs(robot, queue):
    body = LOOP + "outputs.create(1); raise BusinessException('no rows', 'EMPTY')"
    robot(body, 1, ACTA_INPUT_QUEUE="", ACTA_OUTPUT_QUEUE=queue.name, ACTA_RESULT_FILE="result")
    assert Path("result").read_text() == '{"message": "no rows", "code": "EMPTY"}'
    assert [job.payload for job in queue.find()] == [1]


def test_a_missing_queue_fails_until_it_is_created(robot, server, client, queue):
    output = robot(LOOP + "pass", 1)
    assert f"{queue.name} does not exist; correct ACTA_INPUT_QUEUE" in output and "PASS" not in output
    other = queue.name.replace("transactions/", "jobs/")
    client.queue(other).enqueue()
    assert f"(did you mean {other}?)" in robot(LOOP + "pass", 1)
    run(*server.command, *output.split("`orchestrator ")[1].split("`")[0].split())
    assert "PASS" in robot(LOOP + "pass")
