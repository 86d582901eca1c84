import os
import shutil
import sys
import zipfile

import pytest

from support import REPOSITORY, check_guide, run

pytestmark = pytest.mark.long


def install(folder, requirement):
    run(sys.executable, "-m", "venv", folder)
    python = folder / ("Scripts/python.exe" if os.name == "nt" else "bin/python")
    run(python, "-m", "pip", "install", requirement)
    return python


def test_a_wheel_runs_the_guide(own_server, tmp_path):
    run(sys.executable, "-m", "pip", "wheel", "--no-deps", "--wheel-dir", tmp_path, REPOSITORY / "clients/python")
    (wheel,) = tmp_path.glob("*-py3-none-any.whl")
    assert zipfile.Path(wheel, "acta/py.typed").exists()
    check_guide(install(tmp_path / "venv", wheel), own_server.url)


def test_an_install_from_git_runs_the_guide(own_server, tmp_path):
    # A new repository, so that uncommitted changes are tested too.
    source = tmp_path / "source"
    shutil.copytree(REPOSITORY / "clients/python", source / "clients/python")
    git = ["git", "-C", source, "-c", "user.name=test", "-c", "user.email=test@example.invalid"]
    run(*git, "init")
    run(*git, "add", ".")
    run(*git, "commit", "--message", "Add the client")
    check_guide(install(tmp_path / "venv", f"git+{source.as_uri()}#subdirectory=clients/python"), own_server.url)


def test_the_typescript_example_compiles_and_runs(server, client, tmp_path):
    npm, folder = shutil.which("npm"), tmp_path / "example"
    shutil.copytree(REPOSITORY / "examples/typescript", folder, ignore=shutil.ignore_patterns("node_modules"))
    run(npm, "ci", "--no-audit", "--no-fund", cwd=folder)
    run(npm, "run", "types", "--", f"{server.url}/openapi.json", cwd=folder)
    run(npm, "start", cwd=folder)
    assert [job.status for job in client.queue("orders").find()] == ["business-exception", "successful"]
