"""A limit that an earlier release has shared holds while its workers are replaced, and after the upgrade's end."""

import json

import pytest

from support import wait_for

from .releases import RELEASE_0_3, binaries, binary_of

QUEUES = ["jobs/a", "jobs/b"]
JOB = "mkdir slot || echo exceeded >>log; echo started >>log; sleep 0.03; rmdir slot"
WINDOW = 100_000


# Release 0.3 keeps a copy of the limit in each queue, and so does 0.4 until its upgrade is finalized.
@pytest.mark.parametrize("release", ["previous", RELEASE_0_3])
def test_a_shared_limit_holds_through_a_rolling_upgrade(fleet, release):
    old, new = binaries("PREVIOUS CURRENT")
    creator = old if release == "previous" else binary_of(release)
    fleet.create_empty(creator)
    numbers = "--concurrency=1", f"--window={WINDOW}/1d"
    fleet.cli(creator, "limits", "set", "api", f"--queue={QUEUES[0]}", f"--share-with={QUEUES[1]}", *numbers)
    fleet.cli(old, "migrate")
    (fleet.folder / "rows.jsonl").write_text('{"payload": 1}\n' * 400)
    log = fleet.folder / "log"
    log.touch()
    for queue in QUEUES:
        fleet.cli(old, "buildout", "add", f"--queue={queue}", "--from=rows.jsonl", "--job-name=work")

    def start(binary, queue):
        jobdef = fleet.folder / f"{queue[-1]}.json"
        jobdef.write_text(json.dumps({"name": "work", "queue": queue, "command": ["sh", "-c", JOB]}))
        return fleet.start(binary, "worker", f"--jobdefs={jobdef}", "--robots=2")

    def run_some_jobs():
        before = log.read_text().count("started")
        wait_for("jobs to run", lambda: log.read_text().count("started") >= before + 10)

    def limit(binary):
        return json.loads(fleet.cli(binary, "limits", "list", f"--queue={QUEUES[1]}", "--json").stdout)

    workers = [start(old, queue) for queue in QUEUES]
    run_some_jobs()
    fleet.cli(new, "migrate")
    # The previous release reads what the new one has changed.
    fleet.cli(new, "limits", "set", "api", "--queue=jobs/c", f"--share-with={QUEUES[1]}")
    assert (limit(old)["concurrency"], len(limit(old)["sharedWith"])) == (1, 2)
    for index in reversed(range(len(QUEUES))):
        run_some_jobs()
        fleet.stop(workers[index])
        workers[index] = start(new, QUEUES[index])
    run_some_jobs()
    fleet.cli(new, "migrate", "--finalize")
    run_some_jobs()
    for worker in workers:
        fleet.stop(worker)

    fleet.cli(new, "queues", "delete", QUEUES[0], "--force", "--yes")
    assert "exceeded" not in log.read_text()
    assert log.read_text().count("started") <= limit(new)["usage"][0]["used"][0] < WINDOW
    assert fleet.cli(new, "doctor").returncode == 0
