"""Healthy jobs succeed beside bad ones: in each client's worker without isolation, and in the command worker."""

import json
import sys
import time
from collections import namedtuple
from contextlib import closing
from functools import partial

import pytest
from stage import IS_LONG, QUEUE, log_of
from supervisor import Supervisor

from support import TIMEOUT

WORKERS = "python", "typescript", "command"
HEALTHY = "neighbour", "neighbour-async"
LOST = "lease-lost"

# A job, and the code of its failure in each of the workers.
Bad = namedtuple("Bad", ["name", "timeout", "attempts", *WORKERS])
KINDS = {
    "hangs": Bad("hang", 3, 1, "timeout", "timeout", "timeout"),
    # In Python it holds the GIL, and so stops the heartbeats.
    "spins": Bad("spin", 8, 1, LOST, "timeout", "timeout"),
    "exits": Bad("exit", None, 1, LOST, LOST, "exit-code-3"),
    "aborts": Bad("abort", None, 1, LOST, LOST, "killed-by-signal-6"),
    "exhausts": Bad("exhaust", None, 1, "MemoryError", LOST, "exit-code-1"),
    "floods": Bad("flood", None, 1, "invalid-outcome", "invalid-outcome", "bad-result"),
    "leaves": Bad("leave", 3, 1, "timeout", "timeout", "timeout"),
}
# These block the event loop for ever. The probe notices each time after 30 seconds.
BLOCKERS = {
    "blocks-without-a-timeout": Bad("block", None, 1, LOST, LOST, None),
    "blocks-in-each-attempt": Bad("block", 8, 5, "timeout", "timeout", None),
}

NEIGHBOUR = 'echo "$ACTA_ITEM_ID" >> events; sleep 0.03'
SCRIPTS = dict.fromkeys(HEALTHY, NEIGHBOUR) | {
    "hang": "exec sleep 600",
    "spin": "while :; do :; done",
    "exit": "sleep 600 & exit 3",
    "abort": "ulimit -c 0; kill -ABRT $$",
    "exhaust": 'ulimit -v 1000000; exec "$PYTHON" -c "bytes(2**33)"',
    "flood": 'yes "$(printf %050000d 0)" | head -n 1000; printf \'"%02097152d"\' 0 > "$ACTA_RESULT_FILE"',
    "leave": "sleep 600 & wait",
}

CASES = [pytest.param(worker, [*KINDS.values()], id=f"{worker}-all") for worker in WORKERS]
if IS_LONG:
    CASES += [
        pytest.param(worker, [bad], id=f"{worker}-{kind}")
        for kind, bad in (BLOCKERS | KINDS).items()
        for worker in WORKERS
        if getattr(bad, worker)
    ]


def starter(stage, worker, health):
    if worker != "command":
        return partial(stage.start_worker, worker, concurrency=6, health=health)
    (stage.folder / "jobdefs").mkdir()
    for name, script in SCRIPTS.items():
        jobdef = {"name": name, "queue": QUEUE, "command": ["sh", "-c", script], "cwd": ".."}
        (stage.folder / f"jobdefs/{name}.json").write_text(json.dumps(jobdef | {"env": {"PYTHON": sys.executable}}))
    arguments = "worker", "--queue", QUEUE, "--robots=6", "--jobdefs=jobdefs", f"--health={health}"
    return partial(stage.spawn_logged, [*stage.server.command, *arguments])


def enqueue(stage, kinds):
    """Each bad job starts while healthy ones run, and has others behind it in its lane."""
    lanes = [*(bad.name for bad in kinds), "a", "b", None, None]
    items = [{"name": HEALTHY[number // len(lanes) % 2], "lane": lanes[number % len(lanes)]} for number in range(200)]
    for number, bad in enumerate(kinds):
        job = {"name": bad.name, "lane": bad.name, "timeout": bad.timeout, "max_attempts": bad.attempts}
        items.insert(20 + 10 * number, job)
    stage.queue.enqueue_many(items)


def work_until_done(stage, supervisor):
    """The deadline applies to each result or restart, so a slow machine may take as long as it needs."""
    last, deadline = None, None
    while left := stage.unfinished():
        if (left, supervisor.worker) != last:
            last, deadline = (left, supervisor.worker), time.monotonic() + 2 * TIMEOUT
        assert time.monotonic() < deadline and supervisor.restarts < 100, log_of(stage)
        supervisor.watch()


@pytest.mark.parametrize(("worker", "kinds"), CASES)
def test_every_healthy_job_succeeds_and_each_bad_one_has_its_cause(stage, port, worker, kinds):
    # A short lease brings back the jobs of a worker that has died. The command worker must lose none.
    # A frozen Python worker's last poll stays open for two seconds, and would claim a job whose lease ended sooner.
    lease = {"python": "3s", "typescript": "2s", "command": "10m"}[worker]
    stage.operate("queues", "set", f"--lease={lease}", "--max-attempts=1", "--backoff=none")
    stage.operate("limits", "set", "all", "--concurrency=5")
    enqueue(stage, kinds)
    # Only a Python worker is expected to fall silent.
    patience = 3 if worker == "python" else TIMEOUT
    with closing(Supervisor(starter(stage, worker, f"127.0.0.1:{port}"), port, patience)) as supervisor:
        work_until_done(stage, supervisor)

    jobs = list(stage.queue.find())
    healthy = [job for job in jobs if job.name in HEALTHY]
    assert [(job.state, job.failure) for job in healthy if job.state != "succeeded"] == []
    assert len(healthy) == 200
    causes = {job.name: (job.state, job.failure and job.failure.code) for job in jobs if job.name not in HEALTHY}
    assert causes == {bad.name: ("failed", getattr(bad, worker)) for bad in kinds}
    if len(kinds) == 1:
        # After two lost leases a job runs apart, where the bad one cannot reach it.
        assert max(job.raw["fence"] for job in healthy) <= 3
    if worker == "command":
        assert [stage.count(job.id) for job in healthy] == [1] * 200
