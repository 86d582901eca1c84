"""Runs the previous release's client tests with its own clients against the new server."""

import os
import re
import subprocess
import sys

import pytest

from support import REPOSITORY, run

from .releases import binaries, extract_previous

SUITE_TIMEOUT_S = 1200
# Tests that cannot hold across releases, each with its reason.
OBSOLETE_TYPESCRIPT_TESTS = [
    # It compares a generated file with the server's description, which may grow.
    "the wire types are those that the server describes",
]
# The new server postpones a job at an unnamed wait, as test_unnamed_waits.py shows. Many tests use such waits only in
# passing, so the old clients get a default name.
DEFAULT_NAMES = {
    "python/src/acta/_worker/waits/waits.py": ("self.key = object()", 'self.key, step = object(), step or "unnamed"'),
    "typescript/src/worker/running-job.ts": ("options.step, place", 'options.step ?? "unnamed", place'),
}


@pytest.fixture
def release(tmp_path):
    folder = extract_previous(tmp_path)
    for name, (old, new) in DEFAULT_NAMES.items():
        file = folder / "clients" / name
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))
    return folder


def run_suite(*command, cwd):
    (binary,) = binaries("CURRENT")
    environment = os.environ | {"ACTA_TEST_ORCHESTRATOR": binary}
    # Pytest captures the output, and shows it after a failure.
    assert subprocess.run(command, cwd=cwd, env=environment, timeout=SUITE_TIMEOUT_S).returncode == 0


def build_typescript(package):
    (package / "node_modules").symlink_to(REPOSITORY / "clients/typescript/node_modules")
    run("npm", "run", "build", "--", "--noCheck", cwd=package)


def run_typescript_tests(package):
    build_typescript(package)
    files = sorted(package.glob("test/*.test.mjs"))
    # Node.js 20 has no pattern for skipping. It runs a test if its name or an ancestor's matches, even the root's.
    obsolete = "|".join(map(re.escape, ["<root>", *OBSOLETE_TYPESCRIPT_TESTS]))
    options = ["--test-concurrency=3", "--test-reporter=spec", f"--test-name-pattern=^(?!({obsolete})$)"]
    assert files
    run_suite("node", "--test", *options, *files, cwd=package)


def test_the_old_python_client_works_with_the_new_server(release):
    python = release / "venv/bin/python"
    run(sys.executable, "-m", "venv", release / "venv")
    run(python, "-m", "pip", "install", "--no-compile", "./clients/python[robocorp,dev]", cwd=release)
    run_suite(python, "-m", "pytest", "--quiet", "--tb=short", "--dist=loadfile", cwd=release / "clients/python")


def test_the_old_typescript_client_works_with_the_new_server(release):
    run_typescript_tests(release / "clients/typescript")
