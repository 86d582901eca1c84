import os
import shutil
import socket
import subprocess
import sys
import zipfile
from contextlib import ExitStack

import httpx
import pytest

import acta
from databases import database, execute
from guide import check_guide
from support import BINARY, REPOSITORY, TIMEOUT, eventually, run

pytestmark = pytest.mark.long


def install(folder, *requirements):
    run(sys.executable, "-m", "venv", folder)
    python = folder / ("Scripts/python.exe" if os.name == "nt" else "bin/python")
    run(python, "-m", "pip", "install", *requirements)
    return python


@pytest.fixture
def wheel(tmp_path):
    run(sys.executable, "-m", "pip", "wheel", "--no-deps", "--wheel-dir", tmp_path, REPOSITORY / "clients/python")
    (wheel,) = tmp_path.glob("*-py3-none-any.whl")
    return wheel


def test_a_wheel_runs_the_guide(own_server, wheel, tmp_path):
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


def test_the_fastapi_example_ships_an_order(wheel, tmp_path, monkeypatch):
    monkeypatch.setenv("ACTA_ORCHESTRATOR", BINARY)
    example = shutil.copytree(REPOSITORY / "examples/fastapi", tmp_path / "example")
    scripts = install(tmp_path / "venv", wheel, "-r", example / "requirements.txt").parent
    run(sys.executable, "-m", "mypy", "--strict", "--python-executable", scripts / "python", "shop.py", cwd=example)
    with ExitStack() as stack:
        url = stack.enter_context(database("postgres", None))
        execute(url, (example / "schema.sql").read_text())
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        commands = [
            ["uvicorn", "shop:app", "--fd", str(listener.fileno())],
            ["acta-worker", "shop", "--processes", "2"],
        ]
        for name, *arguments in commands:
            environment = os.environ | {"ACTA_URL": url}
            process = subprocess.Popen(
                [scripts / name, *arguments], cwd=example, env=environment, pass_fds=[listener.fileno()]
            )
            stack.enter_context(process)
            stack.callback(process.terminate)
        shop = httpx.Client(base_url=f"http://127.0.0.1:{listener.getsockname()[1]}", timeout=TIMEOUT)
        assert shop.post("/orders", json={"customer": "north", "amount": "0"}).status_code == 422
        order = shop.post("/orders", json={"customer": "north", "amount": "19.90"}).json()
        eventually(lambda: shop.get(f"/orders/{order['id']}").json()["shipped"])
        client = acta.Client(url)
        (job,) = client.queue("plain/shop").find(name="ship")
        assert client.result(job.id, TIMEOUT) == f"receipt for 19.90 on {order['id']}"
        assert [schedule.job for schedule in client.schedules()] == ["count_unshipped"]
