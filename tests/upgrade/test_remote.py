"""The `--server` commands of one release against the server of the other."""

import json
import subprocess

import pytest

from support import DEADLINE_S, ENVIRONMENT, spawn, wait_for

from .releases import UPGRADES, binaries

QUEUE = "jobs/remote"
SCRIPTS = {
    # It lasts longer than its lease, so the worker must renew that.
    "stamp": 'echo stamping; sleep 7; tr a-z A-Z <"$ACTA_INPUT_DIR/scan.txt" >"$ACTA_OUTPUT_DIR/stamped.txt"',
    "echo": 'cat >"$ACTA_RESULT_FILE"',
    "retry": '[ "$ACTA_ATTEMPT" = 2 ]',
    "refuse": "echo no such customer >&2; exit 65",
    "parent": """if [ "$ACTA_PHASE" = 1 ]; then echo '{"name": "echo", "payload": 7}' >"$ACTA_SPAWN_FILE"
        else cat "$ACTA_CHILDREN_FILE" >"$ACTA_RESULT_FILE"; fi""",
}


class Robot:
    """A machine with a binary, the server's URL and a token."""

    def __init__(self, binary, url, token, folder):
        self.binary, self.folder = binary, folder
        self.log = folder / "worker.log"
        self.environment = ENVIRONMENT | {"ORCHESTRATOR_SERVER": url, "ACTA_TOKEN": token}
        (folder / "jobdefs").mkdir(parents=True)
        (folder / "scan.txt").write_text("total")
        for name, script in SCRIPTS.items():
            jobdef = {"name": name, "command": ["sh", "-c", script], "queue": QUEUE, "maxAttempts": 2, "lease": "6s"}
            (folder / f"jobdefs/{name}.json").write_text(json.dumps(jobdef))

    def cli(self, *arguments):
        options = {"cwd": self.folder, "env": self.environment, "timeout": DEADLINE_S}
        return subprocess.check_output([self.binary, *arguments], text=True, **options)

    def start_worker(self):
        command = [self.binary, "worker", f"--queue={QUEUE}", "--jobdefs=jobdefs", "--robots=2"]
        with open(self.log, "w") as output:
            self.worker = spawn(command, cwd=self.folder, env=self.environment, stdout=output, stderr=output)
        return self.worker

    def add(self, name, *flags):
        return self.cli("buildout", "add", f"--queue={QUEUE}", f"--job-name={name}", *flags).strip()

    def ended(self, job):
        def look():
            assert self.worker.poll() is None, self.log.read_text()
            shown = json.loads(self.cli("jobs", "show", job, "--json"))
            return shown["status"] in ("completed", "failed", "cancelled") and shown

        return wait_for(f"job {job} to end", look, interval_s=0.2)


def assert_jobs_run(robot):
    stamp = robot.add("stamp", "--attach=scan.txt")
    echo = robot.add("echo", '--payload={"order": 17}', "--lane=orders", f"--after={stamp}")
    retry, refuse, parent = map(robot.add, ["retry", "refuse", "parent"])

    assert summary(robot.ended(stamp)) == ("completed", 1)
    assert "stamping" in robot.cli("jobs", "logs", stamp)
    robot.cli("jobs", "attachments", stamp, "--save", stamp, "stamped.txt")
    assert (robot.folder / stamp / "stamped.txt").read_text() == "TOTAL"
    assert robot.ended(echo)["output"] == {"order": 17}
    assert summary(robot.ended(retry)) == ("completed", 2)
    exception = robot.ended(refuse)["exception"]
    assert (exception["kind"], exception["message"]) == ("business", "no such customer")
    assert robot.ended(parent)["output"]["output"] == 7


def summary(job):
    return job["status"], job["attempts"]


@pytest.mark.parametrize("releases", UPGRADES)
def test_an_old_robot_works_through_the_new_server(fleet, releases):
    old, new = binaries(releases)
    fleet.create_empty(old)
    token = fleet.cli(old, "tokens", "create", "robot", "--role=operator").stdout.strip()
    fleet.start_server(new, "--migrate")
    robot = Robot(old, fleet.server.url, token, fleet.folder / "robot")
    # A job may be added before the worker has registered its jobdef.
    robot.cli("queues", "set", f"--queue={QUEUE}", "--max-attempts=2", "--backoff=none")
    worker = fleet.watch(robot.start_worker(), robot.log)

    assert_jobs_run(robot)
    fleet.cli(new, "migrate", "--finalize")
    assert_jobs_run(robot)
    fleet.stop(worker)


def test_a_new_robot_works_through_the_old_server(fleet):
    old, new = binaries("PREVIOUS CURRENT")
    fleet.create_empty(old)
    token = fleet.cli(old, "tokens", "create", "robot", "--role=operator").stdout.strip()
    fleet.start_server(old)
    robot = Robot(new, fleet.server.url, token, fleet.folder / "robot")
    robot.cli("queues", "set", f"--queue={QUEUE}", "--max-attempts=2", "--backoff=none")
    worker = fleet.watch(robot.start_worker(), robot.log)

    assert_jobs_run(robot)
    fleet.stop(worker)


@pytest.mark.parametrize("release", ["PREVIOUS", "CURRENT"])
def test_an_old_robot_runs_a_typed_job(fleet, release):
    old, new, server = binaries(f"PREVIOUS CURRENT {release}")
    fleet.create_empty(old)
    token = fleet.cli(old, "tokens", "create", "robot", "--role=operator").stdout.strip()
    fleet.cli(new, "migrate")
    (fleet.folder / "typed.jsonl").write_text('{"name": "echo", "key": "k", "payload": 7, "typed": true}\n')
    fleet.cli(new, "buildout", "add", f"--queue={QUEUE}", "--from=typed.jsonl")
    fleet.start_server(server)
    robot = Robot(old, fleet.server.url, token, fleet.folder / "robot")
    worker = fleet.watch(robot.start_worker(), robot.log)

    assert robot.ended("k")["output"] == 7
    fleet.stop(worker)
