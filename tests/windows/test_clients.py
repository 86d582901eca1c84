"""The scenarios of tests/clients, played under Wine by Python and Node.js for Windows, each with its private server."""

import json
import os
import signal
import subprocess
from contextlib import ExitStack
from itertools import permutations
from tempfile import TemporaryFile
from types import SimpleNamespace

import pytest
import test_private_servers as private
import test_scenarios as scenarios
from stage import HERE, QUEUE, Stage, log_of
from wine import MARKED, kill_all, servers_of

from support import REPOSITORY, TIMEOUT

PROGRAMS = {
    "python": [os.environ["ACTA_TEST_WINDOWS_PYTHON"], f"Z:{HERE / 'app.py'}"],
    "typescript": [os.environ["ACTA_TEST_WINDOWS_NODE"], f"Z:{HERE / 'app.mjs'}"],
}

each_language = pytest.mark.parametrize("language", PROGRAMS)
each_pair = pytest.mark.parametrize(("language", "other"), list(permutations(PROGRAMS)))


class WineStage(Stage):
    """Of the streams that Linux hands to Wine, Python can only open pipes, and Node.js only files."""

    def __init__(self, stack, machine):
        # The test looks through a server for Windows, so that all who open the ledger use the same kind of lock.
        url = machine.serve("--no-scheduler", "--no-maintenance")
        super().__init__(stack, machine.folder, SimpleNamespace(url=url, close=machine.close))
        self.url = f"sqlite:Z:{self.folder / '.orchestrator/acta.db'}".replace("/", "\\")
        source = f"Z:{REPOSITORY / 'clients/python/src'}"
        self.environment = {"ACTA_ORCHESTRATOR": machine.binary, "PYTHONPATH": source, "LC_ALL": "C.UTF-8"}
        self.log = stack.enter_context((self.folder / "log").open("a"))
        stack.callback(lambda: print(log_of(self)))
        self.log_pipe = self.spawn(["cat"], stdin=subprocess.PIPE, stdout=self.log).stdin

    def start(self, language, command, output=subprocess.DEVNULL, **options):
        process = self.spawn(
            [*MARKED, *PROGRAMS[language], command, json.dumps({"queue": QUEUE, **options})],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=self.log_pipe if language == "python" else self.log,
        )
        self.stack.callback(kill_all, process.pid)
        return process

    def call(self, language, command, **options):
        with TemporaryFile() as file:
            process = self.start(language, command, subprocess.PIPE if language == "python" else file, **options)
            piped = process.communicate(timeout=TIMEOUT)[0]
            assert process.returncode == 0
            file.seek(0)
            return json.loads(piped or file.read())


@pytest.fixture
def stage(machine, monkeypatch):
    monkeypatch.setattr(private, "servers_of", servers_of)
    with ExitStack() as stack:
        yield WineStage(stack, machine)


@each_pair
@pytest.mark.parametrize(
    "scenario",
    [
        scenarios.test_a_job_is_worked_in_the_other_language,
        scenarios.test_workflow,
        private.test_a_killed_workers_job_goes_on_in_the_other_language,
    ],
)
def test_both_languages(stage, scenario, language, other):
    scenario(stage, language, other)


@each_language
def test_attachments(stage, language):
    scenarios.test_attachments(stage, language)


@each_language
@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP], ids=["killed", "frozen"])
def test_a_job_outlasts_its_workers_server(stage, language, fault):
    private.test_a_job_outlasts_its_workers_server(stage, language, fault)


@each_pair
def test_a_frozen_worker_loses_its_job_and_works_again_once_resumed(stage, language, other):
    job = stage.queue.enqueue(name="charge", lease=6, backoff="none")
    worker = stage.start(language, "work", concurrency=1)
    stage.wait_for("waiting")
    worker.send_signal(signal.SIGSTOP)
    stage.start(other, "work", concurrency=1)
    stage.wait_for("waiting", 2)
    worker.send_signal(signal.SIGCONT)
    stage.wait_for("aborted")
    # The other worker is still busy.
    assert stage.ended(stage.queue.enqueue(name="echo")).output["by"] == language
    stage.let_go()
    assert (stage.ended(job).output, stage.count("charged")) == (scenarios.LARGE, 1)
    assert stage.endings(job)[0] == "worker-lost"
