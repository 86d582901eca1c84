"""Workers that are broken, held back or stuck, in each client."""

import time

import pytest
from stage import IS_LONG, QUEUE, WORKERS, log_of

from support import TIMEOUT, eventually, run, wait_for

HELD = f"{QUEUE} holds jobs back: the robot desk"
OUTAGE_S = 120


@pytest.fixture
def add_rows(stage):
    stage.operate("queues", "set", "--breaker=on", "--max-attempts=1")
    return lambda count: stage.queue.enqueue_many([{"name": "row"}] * count)


def failed_rows(stage):
    """Waits until all have ended. The deadline applies to each step of progress."""
    while left := stage.unfinished():
        wait_for(f"one of the last {left} rows", lambda: stage.unfinished() < left, 0.2)
    return sum(job.state != "succeeded" for job in stage.queue.find())


def test_one_broken_robot_beside_three_healthy_ones_fails_at_most_five_rows(stage, add_rows, start, other):
    start(robot="desk", concurrency=1, isBroken=True)
    for number in range(3):
        stage.start_worker(other, robot=f"healthy-{number}", concurrency=1)
    eventually(lambda: len(stage.get("/workers")["items"]) == 4)
    add_rows(200)
    assert failed_rows(stage) <= 5
    assert stage.count("refused") > 0


if IS_LONG:

    def test_a_long_outage_fails_at_most_five_rows(stage, add_rows):
        add_rows(20)
        for number, language in enumerate([*WORKERS] * 2):
            stage.start_worker(language, robot=f"desk-{number}", concurrency=1)
        assert failed_rows(stage) == 0
        (stage.folder / "outage").touch()
        add_rows(180)
        stage.wait_for("refused")
        time.sleep(OUTAGE_S)
        (stage.folder / "outage").unlink()
        assert failed_rows(stage) <= 5
        assert stage.count("booked") >= 195


def test_a_suspended_worker_says_why_it_ends_and_leaves_the_other_rows(stage, add_rows, start):
    add_rows(20)
    assert start(robot="desk", concurrency=1, isBroken=True, untilIdle=True).wait(TIMEOUT) == 0
    log = log_of(stage)
    [last] = [line for line in log.splitlines() if "nothing more to claim" in line]
    assert log.count(f"{HELD} (for row jobs) is suspended") == 1
    assert "reason: held; next at" in last and "no answer, no luck" in last
    assert stage.unfinished() >= 15


def test_a_paused_worker_warns_once_for_each_pause(stage, start):
    stage.operate("queues", "set")
    stage.operate("queues", "pause", "--robot=desk", "--reason=new disk, new fan")
    job = stage.queue.enqueue(name="healthy")
    assert start(robot="desk", untilIdle=True).wait(TIMEOUT) == 0
    held, last = log_of(stage).splitlines()
    assert f"{HELD} is paused" in held and "new disk, new fan" in held
    assert "1 unfinished" in last and "reason: held" in last and "new disk, new fan" in last

    start(robot="desk")
    eventually(lambda: log_of(stage).count(HELD) == 2)
    stage.operate("queues", "resume", "--robot=desk")
    assert stage.ended(job).state == "succeeded"
    stage.operate("queues", "pause", "--robot=desk", "--reason=again")
    stage.queue.enqueue(name="healthy")
    eventually(lambda: "again" in log_of(stage))
    assert log_of(stage).count(HELD) == 3


def test_a_stuck_handler_is_shown_until_it_has_added_its_late_evidence(stage, start):
    def shown():
        return run(*stage.server.command[:-1], "queues", "show", "--queue", QUEUE)

    def alerts():
        return [alert["kind"] for alert in stage.get("/alerts")["items"]]

    job = stage.queue.enqueue(name="late", timeout=3, max_attempts=20, backoff="none")
    start()
    assert stage.ended(job).state == "succeeded"
    eventually(lambda: "1 stuck" in shown())
    eventually(lambda: "stuck-slots" in alerts())
    stage.let_go()
    stage.wait_for("attached")
    assert (stage.client.read_attachment(job.id, "late.txt"), stage.client.logs(job.id)) == (b"evidence", "too late\n")
    # Sooner than the server would forget the count by itself.
    eventually(lambda: "stuck" not in shown() and "stuck-slots" not in alerts())
