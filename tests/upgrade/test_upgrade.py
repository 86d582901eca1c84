"""Migrates under the old release's load, replaces its processes one at a time, rolls one back, and finalizes."""

import itertools
import json
import re
import signal
from collections import Counter

import pytest

from support import DEADLINE_S, wait_for
from support.postgres import sql

from .fleet import OLD_JOBS, QUEUE, kill_after
from .releases import UPGRADES, binaries


def migrate_with_kills(fleet, binary):
    """Aborts after each of the first steps and inside a rewrite, then kills at ever later times."""
    for point in ["migrate", "migration_step", "migration_step", "migration_step", "migration_batch:3"]:
        ended = fleet.cli(binary, "migrate", expected=None, ACTA_FAILPOINT=point)
        assert ended.returncode in (0, -signal.SIGABRT), ended.stderr
        fleet.run_some_jobs()
    for round in itertools.count():
        if kill_after(fleet.start(binary, "migrate"), 0.02 * 1.3**round):
            return


@pytest.mark.parametrize("releases", UPGRADES)
def test_a_fleet_is_upgraded_without_stopping(fleet, releases):
    old, new = binaries(releases)
    fleet.create(old)
    server = fleet.start_server(old)
    fleet.produce(old)
    workers = [fleet.start_worker(old) for _ in range(3)]

    migrate_with_kills(fleet, new)
    fleet.run_some_jobs()
    for index, worker in enumerate(workers):
        fleet.stop(worker)
        workers[index] = fleet.start_worker(new)
    successor = fleet.start_server(new, "--migrate")
    fleet.stop(server)
    fleet.binary = new
    fleet.run_some_jobs()

    fleet.stop(workers.pop())
    rolled_back = fleet.start_worker(old)
    fleet.cli(old, "migrate")
    fleet.run_some_jobs()
    assert_no_call_failed(fleet)

    if fleet.format_of(old) < fleet.format_of(new):
        refusal = fleet.cli(new, "migrate", "--finalize", expected=5).stderr
        assert re.findall(r"pid (\d+)", refusal) == [str(rolled_back.pid)], refusal
        fleet.cli(new, "migrate", "--finalize", "--force")
        assert rolled_back.wait(DEADLINE_S) == 7, rolled_back.log.read_text()
        fleet.cli(old, "queues", "list", expected=7)
        fleet.run_some_jobs()
    else:
        assert releases != "CURRENT NEXT"
        workers.append(rolled_back)

    fleet.stop_producing()
    added = [key for keys in fleet.added.values() for key in keys]
    wait_for("the last jobs", lambda: len(fleet.ran()) >= len(added))
    for process in *workers, successor:
        fleet.stop(process)
    assert_no_call_failed(fleet, except_of=rolled_back)
    assert_each_job_ran_once_in_order(fleet, new, added)
    if fleet.postgres and releases == "CURRENT NEXT":
        rewritten = (
            "SELECT count(*) FILTER (WHERE rehearsed = 1 AND ns = 1) || ' ' || max(rehearsed) FROM acta.standing"
        )
        assert sql(fleet.owner, rewritten) == [f"{OLD_JOBS['postgres']} 1"]


def assert_no_call_failed(fleet, except_of=None):
    assert fleet.failures == []
    for process in fleet.processes:
        complaints = re.findall(r".*(?:warn|error|fail|lost|dropped).*", process.log.read_text(), re.IGNORECASE)
        assert process is except_of or complaints == [], process.log


def assert_each_job_ran_once_in_order(fleet, binary, added):
    ran = fleet.ran()
    assert Counter(ran) == Counter(added)
    for keys in fleet.added.values():
        lane = keys[1::2]
        assert sorted(lane, key=ran.index) == lane
    listed = fleet.cli(binary, "jobs", "export", f"--queue={QUEUE}", "--format=jsonl").stdout
    jobs = [json.loads(line) for line in listed.splitlines()]
    assert Counter((job["status"], job["attempts"]) for job in jobs) == {("completed", 1): len(added)}
