"""Runs each page's `python` blocks as one program, and its `ts` blocks as another. `-k lanes` selects a page."""

import ast
import json
import os
import re
import signal
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile

import pytest
from pages import Page, pages_with

from support import BINARY, DEADLINE_S, ENVIRONMENT, REPOSITORY, Server, run, spawn, tool

CLIENT = REPOSITORY / "clients/typescript"


def run_program(command: list[str], folder: Path, url: str) -> None:
    path = os.pathsep.join([os.path.dirname(BINARY), os.path.dirname(sys.executable), os.environ["PATH"]])
    environment = ENVIRONMENT | {"ACTA_URL": url, "ACTA_ORCHESTRATOR": BINARY, "PATH": path}
    with TemporaryFile("w+") as output:
        process = spawn(command, cwd=folder, env=environment, stdout=output, stderr=output, start_new_session=True)
        try:
            status = process.wait(DEADLINE_S)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            output.seek(0)
            print(output.read())
    assert status == 0, "the example failed; its line numbers are those of the page"


def check_failures(page: Page, server: Server) -> None:
    """A worker survives a bug in a handler. A failure counts as intended if the page has its code or its message."""
    for line in run(*server.command, "jobs", "list", "--cancelled", "false", "--limit", "1000").splitlines():
        if exception := json.loads(line).get("exception"):
            causes = filter(None, [exception.get("code"), exception.get("message")])
            is_intended = any(re.search(rf"(?<!\w){re.escape(cause)}(?!\w)", page.text) for cause in causes)
            assert is_intended, f"the page has neither the code nor the message of this failure: {exception}"


def run_example(page: Page, command: list[str], folder: Path) -> None:
    with TemporaryDirectory() as root, closing(Server(root, maintenance=True, env=ENVIRONMENT)) as server:
        run_program(command, folder, server.url)
        check_failures(page, server)


@pytest.mark.parametrize("page", pages_with("python"), ids=str)
def test_python(page: Page, tmp_path: Path) -> None:
    code = page.code("python")
    (tmp_path / "app.py").write_text(code, encoding="utf-8")
    runner = ["-m", "pytest", "--quiet"] if "def test_" in code else []
    run_example(page, [sys.executable, *runner, "app.py"], tmp_path)


@pytest.mark.parametrize("page", pages_with("py"), ids=str)
def test_python_fragments_compile(page: Page) -> None:
    compile(page.code("py"), page.path, "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder in which the client and the packages of its tests can be imported."""
    modules = tmp_path_factory.mktemp("project") / "node_modules"
    modules.mkdir()
    (modules / "acta-client").symlink_to(CLIENT)
    for package in CLIENT.glob("node_modules/[!.]*"):
        (modules / package.name).symlink_to(package)
    return modules.parent


@pytest.fixture(scope="module")
def type_errors(request: pytest.FixtureRequest, project: Path) -> list[str]:
    """Compiles all selected pages at once, each in its own folder, because the compiler is slow to start."""
    pages = [test.callspec.params["page"] for test in request.session.items if "type_errors" in test.fixturenames]
    sources = tuple(f"{page}/app.mts" for page in pages)
    for page, source in zip(pages, sources, strict=True):
        (project / source).parent.mkdir()
        (project / source).write_text(page.code("ts"), encoding="utf-8")
    options = ["--ignoreConfig", "--strict", "--skipLibCheck", "--sourceMap", "--types", "node"]
    options += ["--module", "nodenext", "--target", "es2026", "--lib", "esnext"]
    compiler = tool(CLIENT / "node_modules/.bin/tsc")
    done = subprocess.run([compiler, *options, *sources], cwd=project, capture_output=True, text=True)
    errors = re.findall(r"^\S.*(?:\n .*)*", done.stdout + done.stderr, re.MULTILINE)
    assert all(error.startswith(sources) for error in errors), errors
    return errors


@pytest.mark.parametrize("page", pages_with("ts"), ids=str)
def test_typescript(page: Page, project: Path, type_errors: list[str]) -> None:
    errors = [error for error in type_errors if error.startswith(f"{page}/")]
    assert not errors, "\n".join(errors)
    run_example(page, [tool("node"), "--enable-source-maps", "app.mjs"], project / str(page))
