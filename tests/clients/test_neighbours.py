"""Healthy jobs succeed beside bad ones: in each client's worker, and in the command worker."""

import json
import sys
import time
from collections import namedtuple
from contextlib import closing
from functools import partial

import pytest
from stage import IS_LONG, QUEUE, log_of
from supervisor import Deployment, Supervisor

from acta._model.wire import parse_time
from support import BINARY, TIMEOUT
from support.clocks import move_clock_past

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
    "linger": "echo lingering >> events; until [ -e go ]; do sleep 0.05; done",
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


def write_jobdefs(stage):
    (stage.folder / "jobdefs").mkdir()
    for name, script in SCRIPTS.items():
        jobdef = {"name": name, "queue": QUEUE, "command": ["sh", "-c", script], "cwd": ".."}
        (stage.folder / f"jobdefs/{name}.json").write_text(json.dumps(jobdef | {"env": {"PYTHON": sys.executable}}))


def starter(stage, worker, health):
    if worker != "command":
        return partial(stage.start_worker, worker, concurrency=6, health=health)
    write_jobdefs(stage)
    arguments = "worker", "--queue", QUEUE, "--robots=6", "--jobdefs=jobdefs", f"--health={health}"
    return partial(stage.spawn_logged, [*stage.server.command, *arguments])


def enqueue(stage, kinds, **options):
    """Each bad job starts while healthy ones run, and has others behind it in its lane."""
    lanes = [*(bad.name for bad in kinds), "a", "b", None, None]
    items = [{"name": HEALTHY[number // len(lanes) % 2], "lane": lanes[number % len(lanes)]} for number in range(200)]
    for number, bad in enumerate(kinds):
        job = {"name": bad.name, "lane": bad.name, "max_attempts": bad.attempts}
        job["timeout"] = bad.timeout or options.get("timeout")
        items.insert(20 + 10 * number, job)
    stage.queue.enqueue_many(options | item for item in items)


def work_until_done(stage, supervisor, all_but=0):
    """The deadline applies to each result or restart, so a slow machine may take as long as it needs."""
    last, deadline = None, None
    while (left := stage.unfinished()) > all_but:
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


@pytest.mark.skipif(not IS_LONG, reason="runs in ./test long")
def test_a_long_job_outlasts_a_neighbour_that_blocks_the_loop_in_each_attempt(stage, port, language):
    """It has free runs for only five interruptions."""
    stage.operate("queues", "set", "--lease=3s", "--backoff=none")
    healthy = stage.queue.enqueue(name="linger-async", max_attempts=1)
    stage.queue.enqueue(name="block", timeout=8)
    deadline = time.monotonic() + 10 * TIMEOUT
    with closing(Supervisor(starter(stage, language, f"127.0.0.1:{port}"), port, TIMEOUT)) as supervisor:
        while (job := stage.client.job(healthy.id)).raw.get("fence", 0) < 7:
            assert job.state != "failed" and time.monotonic() < deadline, stage.endings(healthy)
            supervisor.watch()


# In seconds. Both give every job a timeout of a minute.
SETTINGS = {"readme": {}, "template": {"isolation": {}, "grace": 20, "lease": 20}}
Deploy = namedtuple("Deploy", ["settings", "attempts", "kinds", "skips_time"])
DEPLOYS = {name: Deploy(name, 1, ["hangs", "exits"], True) for name in (SETTINGS if IS_LONG else ["readme"])}
if IS_LONG:
    DEPLOYS |= {f"{name}-retries": Deploy(name, 5, ["hangs", "exits", "aborts", "leaves"], True) for name in SETTINGS}
    DEPLOYS |= {f"{name}-real-time": Deploy(name, 1, ["hangs"], False) for name in SETTINGS}


def deployed_starter(stage, worker, deploy):
    settings = SETTINGS[deploy.settings]
    if worker != "command":
        return partial(stage.start_worker, worker, **settings)
    write_jobdefs(stage)
    arguments = ["worker", "--queue", QUEUE, "--robots=4", "--jobdefs=jobdefs"]
    if settings:
        stage.operate("queues", "set", f"--lease={settings['lease']}s")
        arguments.append(f"--grace={settings['grace']}s")
    # Only the server has the test clock.
    if deploy.skips_time:
        return partial(stage.spawn_logged, [BINARY, *arguments, "--server", stage.server.url])
    return partial(stage.spawn_logged, [*stage.server.command, *arguments])


def skip_leases(stage):
    while ends := [job.raw["leaseExpiresAt"] for job in stage.queue.find() if job.state in ("claimed", "running")]:
        move_clock_past(stage.server.url, parse_time(max(ends)))


@pytest.mark.parametrize("worker", WORKERS)
@pytest.mark.parametrize(
    ("deploy", "server_arguments"),
    [pytest.param(deploy, ["--test-clock"] if deploy.skips_time else [], id=name) for name, deploy in DEPLOYS.items()],
)
def test_a_rolling_deploy_beside_bad_jobs_fails_no_healthy_one(stage, worker, deploy):
    kinds, options = [KINDS[kind] for kind in deploy.kinds], {"timeout": 60, "max_attempts": deploy.attempts}
    # It is certain to be running at the first kill.
    lingering = stage.queue.enqueue(name="linger", **options)
    while_down = partial(skip_leases, stage) if deploy.skips_time else lambda: None
    with closing(Deployment(deployed_starter(stage, worker, deploy), while_down)) as deployment:
        stage.wait_for("lingering")
        enqueue(stage, kinds, **options)
        deployment.crash()
        stage.let_go()
        for left, replace in [(180, deployment.roll), (130, deployment.crash), (80, deployment.roll)]:
            work_until_done(stage, deployment, left)
            replace()
        work_until_done(stage, deployment)

    jobs = list(stage.queue.find())
    healthy = [job for job in jobs if job.name in (*HEALTHY, "linger")]
    assert [(job.state, job.failure) for job in healthy if job.state != "succeeded"] == []
    assert (len(healthy), stage.endings(lingering)[0]) == (201, "worker-lost")
    # An isolated handler ends as a command does.
    like = "command" if "isolation" in SETTINGS[deploy.settings] else worker
    causes = {job.name: job.failure.code for job in jobs if job.state != "succeeded"}
    assert causes == {bad.name: getattr(bad, like) for bad in kinds}
