"""Runs the previous release's client tests against the new server: with its own clients, and with the new ones."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from support import REPOSITORY, run

from .releases import binaries, extract_previous

SUITE_TIMEOUT_S = 1200
# Files that test a client's private modules.
PRIVATE_PYTHON_FILES = ["test_blocked_loops.py"]
PRIVATE_TYPESCRIPT_FILES = ["json.test.mjs"]
# Tests that cannot hold across releases, each with its reason.
OBSOLETE_TYPESCRIPT_TESTS = [
    # It compares a generated file with the server's description, which may grow.
    "the wire types are those that the server describes",
]
# Tests of what the new clients do differently on purpose.
CHANGED_PYTHON_TESTS = [
    # They spell out a worker's default name, which now tells the robot from its process.
    "test_command.py::test_a_dead_process_is_replaced_and_orphans_stop",
    "test_command.py::test_a_replacement_that_cannot_be_loaded_is_tried_again",
    "test_fork.py::test_fork[children_run_a_worker_of_the_parent]",
    "test_remainder.py::test_a_paused_robot_warns_once_and_waits_for_no_limit",
    # A worker needs this release's server, which joins the waits itself.
    "test_parallel_waits.py::test_a_server_that_cannot_wait_for_any_signal_waits_for_the_first",
    # An unnamed sleep keeps its deadline whether the code has changed or not.
    "test_waits.py::test_an_unnamed_sleep_whose_constant_has_changed_counts_from_its_start",
    "test_waits.py::test_the_call_site_of_a_sleep_is_the_same_in_each_process",
    # They drop the request for a queue's counts, or look for a header. An empty claim's verdict has replaced both.
    "test_remainder.py::test_counts_that_cannot_be_read_are_not_taken_for_zero",
    "test_queue_names.py::test_a_waiting_worker_warns_once_when_another_kind_appears",
    # Only a failed call shrinks a batch.
    "test_batches.py::test_a_job_that_ends_the_call_uses_no_attempt_of_the_others[sleep-scheduled]",
]
# Tests that still run, with one expectation replaced: the file, its old text and the new one.
CHANGED_PYTHON_EXPECTATIONS = [
    # An input that a Robocorp loop leaves open is retried.
    ("test_robocorp_endings.py", '("business", "left-open"', '("system", "left-open"'),
    # An unnamed sleep saves nothing about the code.
    ("test_waits.py", ', "site": ANY', ""),
    ("test_waits.py", 'app.steps["acta.wait:slot:1:0:varies"])', "True)"),
    # The server words this message, for every language.
    ("test_waits.py", "the signal 'approve' took", 'the signal \\"approve\\" took'),
    ("test_waits.py", "the step 'pay', and", 'the step \\"pay\\", and'),
    ("test_waits.py", "the step 'ask', and now comes", 'the step \\"ask\\", which no longer comes'),
    # A duration may be text.
    ("test_children.py", 'item.sleep("1d")', 'item.sleep("soon")'),
]
# Private names that the imports, fixtures and helpers of the old tests use, and where they are now.
MOVED_PYTHON_NAMES = {
    "acta._health": "acta._worker.health.check",
    "acta._in_process": "acta._worker.in_process",
    "acta._key": "acta._encryption.keys",
    "acta._probe": "acta._worker.health.server",
    "acta._session": "acta._worker.queue_worker",
    "adapter._session": "adapter._queue_worker",
    "item._report": "item._attempt.report",
    "item._settle": "item._attempt.settle",
    "._time_left()": "._attempt.time_left()",
    "from acta import _step_values": "from acta._worker.waits import step_values as _step_values",
}
CHANGED_TYPESCRIPT_TESTS = [
    # Only a failed call shrinks a batch.
    "a batch stops waiting when its claim brings a job that cannot join it",
    # They rewrite the delays of the client, but the ledger now chooses those.
    "a run until idle with a handler ends although jobs without their key keep coming back",
    "a run until idle with a batch handler ends although jobs without their key keep coming back",
    # A worker needs this release's server, which joins the waits itself.
    "with an older server, the job waits for its first signal, and a sleep's deadline times no wait out",
    # An unnamed sleep no longer saves its call site, and keeps its deadline whether the code has changed or not.
    "unnamed waits save the steps that the other clients read",
    "no sleep ends early when an earlier sleep is removed, with no step between",
    "no sleep ends early when a duration grows",
    # Its job is now given back. The name of its suite would select it too.
    "a handler that ignores its signal is left to its lease",
    "signals",
]


@pytest.fixture
def release(tmp_path):
    return extract_previous(tmp_path)


def run_suite(*command, cwd, **variables):
    (binary,) = binaries("CURRENT")
    environment = os.environ | {"ACTA_TEST_ORCHESTRATOR": binary} | variables
    # Pytest captures the output, and shows it after a failure.
    assert subprocess.run(command, cwd=cwd, env=environment, timeout=SUITE_TIMEOUT_S).returncode == 0


def run_python_tests(release, python, *options, **variables):
    run_suite(python, "-m", "pytest", "--quiet", "--tb=short", *options, cwd=release / "clients/python", **variables)


def change_python_expectations(release):
    for name, old, new in CHANGED_PYTHON_EXPECTATIONS:
        file = release / "clients/python/tests" / name
        source = file.read_text()
        assert old in source
        file.write_text(source.replace(old, new))


def move_python_names(release):
    for file in release.glob("clients/python/tests/*.py"):
        source = file.read_text()
        for old, new in MOVED_PYTHON_NAMES.items():
            source = source.replace(old, new)
        file.write_text(source)


def build_typescript(package):
    (package / "node_modules").symlink_to(REPOSITORY / "clients/typescript/node_modules")
    run("npm", "run", "build", "--", "--noCheck", cwd=package)


def run_typescript_tests(package, left_out=(), changed=()):
    build_typescript(package)
    files = [path for path in sorted(package.glob("test/*.test.mjs")) if path.name not in left_out]
    # Node.js 20 has no pattern for skipping. It runs a test if its name or an ancestor's matches, even the root's.
    obsolete = "|".join(map(re.escape, ["<root>", *OBSOLETE_TYPESCRIPT_TESTS, *changed]))
    options = ["--test-concurrency=3", "--test-reporter=spec", f"--test-name-pattern=^(?!({obsolete})$)"]
    assert files
    run_suite("node", "--test", *options, *files, cwd=package)


def test_the_old_python_client_works_with_the_new_server(release):
    python = release / "venv/bin/python"
    run(sys.executable, "-m", "venv", release / "venv")
    run(python, "-m", "pip", "install", "--no-compile", "./clients/python[robocorp,dev]", cwd=release)
    run_python_tests(release, python)


def test_the_new_python_client_passes_the_old_tests(release):
    # This interpreter has the new client. Without the old source, no test can import that by accident.
    shutil.rmtree(release / "clients/python/src")
    change_python_expectations(release)
    move_python_names(release)
    ignored = [f"--ignore=tests/{name}" for name in PRIVATE_PYTHON_FILES]
    ignored += [f"--deselect=tests/{name}" for name in CHANGED_PYTHON_TESTS]
    plugins = Path(__file__).with_name("plugins")
    run_python_tests(release, sys.executable, "-p", "public_api", *ignored, PYTHONPATH=str(plugins))


def test_the_old_typescript_client_works_with_the_new_server(release):
    run_typescript_tests(release / "clients/typescript")


def with_new_typescript_source(release):
    old, new = release / "clients/typescript", REPOSITORY / "clients/typescript"
    for folder in ["src", "scripts"]:
        shutil.rmtree(old / folder)
        shutil.copytree(new / folder, old / folder)
    for file in ["package.json", "tsconfig.json"]:
        shutil.copy(new / file, old)
    return old


def test_the_new_typescript_client_passes_the_old_tests(release):
    package = with_new_typescript_source(release)
    run_typescript_tests(package, left_out=PRIVATE_TYPESCRIPT_FILES, changed=CHANGED_TYPESCRIPT_TESTS)


def test_the_new_typescript_client_names_the_features_that_the_server_of_0_2_lacks(release):
    package = with_new_typescript_source(release)
    build_typescript(package)
    program = shutil.copy(REPOSITORY / "clients/typescript/test/programs/older-server.mjs", package)
    server = subprocess.check_output([Path(__file__).with_name("build"), "1e9f768"], text=True).strip()
    run("node", program, server)
