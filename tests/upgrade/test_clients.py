"""Runs the previous release's client tests against the new server: with its own clients, and with the new ones."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from support import REPOSITORY, run

from .releases import RELEASE_0_2, binaries, binary_of, extract_previous

SUITE_TIMEOUT_S = 1200
# Tests that cannot hold across releases, each with its reason.
OBSOLETE_TYPESCRIPT_TESTS = [
    # It compares a generated file with the server's description, which may grow.
    "the wire types are those that the server describes",
]

CHANGED_TYPESCRIPT_TESTS = [
    # Its proxy expects the client's own verdict in the request. The job still ends as `batch-failed`.
    "a call that hangs is stopped and released before its timeout",
]

CHANGED_PYTHON_TESTS = [
    # It expects the error with which release 0.4 refuses a spawn that release 0.3 accepts.
    "test_children.py::test_a_spawn_refuses_children_for_several_queues",
    # It expects a system failure after the stop signal to use the job's attempt.
    "test_robocorp_endings.py::test_an_unfinished_input_records_why[runner2-",
    # Its proxy spoils a field of the request that the client no longer sends. The current suite spoils `facts`.
    "test_interruptions.py::test_a_job_is_still_given_back_if_the_server_refuses_the_reason",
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
    # The tracing tests of release 0.4 fail in a process that comes back to their file.
    options = "--quiet", "--tb=short", "--dist=loadfile", *options
    run_suite(python, "-m", "pytest", *options, cwd=release / "clients/python", **variables)


def build_typescript(package):
    (package / "node_modules").symlink_to(REPOSITORY / "clients/typescript/node_modules")
    run("npm", "run", "build", "--", "--noCheck", cwd=package)


def run_typescript_tests(package, *skipped):
    build_typescript(package)
    files = sorted(package.glob("test/*.test.mjs"))
    # Node.js 20 has no pattern for skipping. It runs a test if its name or an ancestor's matches, even the root's.
    obsolete = "|".join(map(re.escape, ["<root>", *OBSOLETE_TYPESCRIPT_TESTS, *skipped]))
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
    ignored = [f"--deselect=tests/{name}" for name in CHANGED_PYTHON_TESTS]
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
    run_typescript_tests(with_new_typescript_source(release), *CHANGED_TYPESCRIPT_TESTS)


def test_the_new_typescript_client_names_the_features_that_the_server_of_0_2_lacks(release):
    package = with_new_typescript_source(release)
    build_typescript(package)
    program = shutil.copy(REPOSITORY / "clients/typescript/test/programs/older-server.mjs", package)
    run("node", program, binary_of(RELEASE_0_2))
