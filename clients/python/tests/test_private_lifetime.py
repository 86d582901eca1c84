"""A private server lives as long as its program needs it, and no longer."""

import os
import signal
import subprocess
import sys
from contextlib import ExitStack, suppress

import pytest

from databases import database
from support import BINARY, TIMEOUT, eventually, run, servers_of

START = {
    "client": "import acta\nacta.Client().queue('plain/q').enqueue()",
    "kit": "import acta.testing\nserver = acta.testing.Server()",
}
# A fork through libc runs none of Python's hooks, as under uWSGI. The child stays until the test closes its stdin.
NATIVE_FORK = "import ctypes\nif ctypes.PyDLL(None).fork() == 0: sys.stdin.read(); os._exit(0)"
ENDINGS = {
    "end": "",
    "error": "1 / 0",
    "exit": "os._exit(0)",
    "exec": "os.execv('/bin/cat', ['cat'])",
    "sigterm": "os.kill(os.getpid(), signal.SIGTERM)",
    "sigkill": "os.kill(os.getpid(), signal.SIGKILL)",
    "fork": "if os.fork() == 0: sys.stdin.read()\nos._exit(0)",
    "native fork": f"{NATIVE_FORK}\nos._exit(0)",
}
WORKER = """
import acta, pathlib, sys, time

queue = acta.Client().queue("plain/q")
worker = acta.Worker(queue, isolation="isolation" in sys.argv, lease=600)

@worker.task(max_attempts=1)
def hold():
    item = acta.current_item()
    item.step("first", lambda: 1)
    print("holding", flush=True)
    while not pathlib.Path("go").exists():
        time.sleep(0.02)
    return item.step("second", lambda: 2)

if __name__ == "__main__":
    hold.using(key="job").enqueue()
    worker.run()
"""


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.setenv("ACTA_ORCHESTRATOR", BINARY)
    monkeypatch.setenv("ACTA_URL", f"sqlite:{tmp_path / 'acta.db'}")
    monkeypatch.setenv("TMPDIR", str(tmp_path))

    def start(source, *arguments):
        (tmp_path / "app.py").write_text(source)
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        process = subprocess.Popen(
            [sys.executable, "app.py", *arguments], cwd=tmp_path, start_new_session=True, **pipes
        )
        stack.enter_context(process)
        stack.callback(kill_group, process)
        return process

    with ExitStack() as stack:
        yield start


def kill_group(process):
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)


def job():
    return run(BINARY, "jobs", "show", "job", "--json")


@pytest.mark.parametrize(
    ("starter", "ending"),
    [
        pytest.param(starter, ending, marks=[] if ending in ("end", "sigkill") else [pytest.mark.full])
        for starter in START
        for ending in ENDINGS
    ],
)
def test_no_process_is_left(start, starter, ending):
    app = start(f"import os, signal, sys\n{START[starter]}\nprint(flush=True)\ninput()\n{ENDINGS[ending]}")
    app.stdout.readline()
    assert len(servers_of(app.pid)) == 1
    print(file=app.stdin, flush=True)
    if ending != "exec":
        app.wait(TIMEOUT)
    eventually(lambda: not servers_of(app.pid))


def test_a_forked_process_starts_its_own_and_outlives_its_parent(start):
    app = start(
        """
import acta, os, sys
queue = acta.Client().queue("plain/q")
queue.enqueue()
if os.fork() == 0:
    print(os.getpid(), flush=True)
    input()
    queue.enqueue()
    print(len(list(queue.find())), flush=True)
    input()
"""
    )
    child = int(app.stdout.readline())
    eventually(lambda: not servers_of(app.pid))
    assert servers_of(child) == []
    print(file=app.stdin, flush=True)
    assert (app.stdout.readline(), len(servers_of(child))) == ("2\n", 1)
    print(file=app.stdin, flush=True)
    eventually(lambda: not servers_of(child))


@pytest.mark.parametrize("isolation", ["threads", pytest.param("isolation", marks=pytest.mark.full)])
@pytest.mark.parametrize("number", [signal.SIGTERM, pytest.param(signal.SIGINT, marks=pytest.mark.full)])
def test_it_outlives_a_signal_to_the_whole_service(start, tmp_path, number, isolation):
    app = start(WORKER, isolation)
    app.stdout.readline()
    (server,) = servers_of(app.pid)
    os.kill(server, number)
    os.killpg(app.pid, number)
    assert '"running"' in job() or '"claimed"' in job()
    assert servers_of(app.pid) == [server]
    (tmp_path / "go").touch()
    assert app.wait(TIMEOUT) == 0
    assert '"output":2' in job()
    eventually(lambda: not servers_of(app.pid))


@pytest.mark.parametrize("provider", ["sqlite", "postgres"])
def test_it_reports_a_killed_worker_without_any_other_process(start, tmp_path, monkeypatch, provider):
    with database(provider, tmp_path) as url:
        monkeypatch.setenv("ACTA_URL", url)
        app = start(WORKER)
        app.stdout.readline()
        app.kill()
        eventually(lambda: not servers_of(app.pid))
        assert '"status":"ready"' in job()
        assert "lost" in run(BINARY, "workers")


def test_a_worker_gives_its_jobs_back_through_it_at_the_exit(start):
    app = start(
        WORKER.replace(
            "worker.run()", "import threading; threading.Thread(target=worker.run, daemon=True).start(); input()"
        )
    )
    app.stdout.readline()
    print(file=app.stdin, flush=True)
    assert app.wait(TIMEOUT) == 0
    assert "lease-lost" not in run(BINARY, "jobs", "history", "job", "--json")
    assert '"claimed"' not in job()


def test_an_isolated_handler_uses_its_workers_server_and_follows_its_replacement(start, tmp_path):
    app = start(WORKER.replace('"holding"', "__import__('os').getpid()"), "isolation")
    handler = int(app.stdout.readline())
    os.kill(servers_of(app.pid)[0], signal.SIGKILL)
    (tmp_path / "go").touch()
    eventually(lambda: '"output":2' in job())
    assert '"fence":1' in job()
    assert (len(servers_of(app.pid)), servers_of(handler)) == (1, [])


@pytest.mark.full
def test_an_isolated_handler_has_its_workers_ledger_after_a_change_of_folder(start, tmp_path):
    (tmp_path / "elsewhere").mkdir()
    source = WORKER.replace("Client()", "Client('sqlite:acta.db')").replace('"holding"', "queue.enqueue().id")
    app = start(source.replace("    worker.run()", "    import os; os.chdir('elsewhere'); worker.run()"), "isolation")
    assert app.stdout.readline().strip() in run(BINARY, "jobs", "list", "--json")
    assert list((tmp_path / "elsewhere").iterdir()) == []


def test_a_process_that_closes_all_its_files_logs_nothing(start):
    """uWSGI does that at a reload, just before it replaces its program."""
    program = f"""
{START["client"]}
import os, threading
os.closerange(3, 256)
for thread in threading.enumerate()[1:]:
    thread.join()
os._exit(0)
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=TIMEOUT)
    assert (done.returncode, done.stderr) == (0, "")


SUCCESSOR = """
import acta
worker = acta.Worker(acta.Client().queue("plain/q"))
worker.handler(lambda item: "resumed")
worker.run(wait=0)
"""


@pytest.mark.parametrize("provider", ["sqlite", "postgres"])
def test_a_worker_that_dies_with_its_server_is_found_from_elsewhere(start, tmp_path, monkeypatch, provider):
    with database(provider, tmp_path) as url:
        monkeypatch.setenv("ACTA_URL", url)
        app = start(WORKER.replace("max_attempts=1", "max_attempts=3"))
        app.stdout.readline()
        (server,) = servers_of(app.pid)
        app.send_signal(signal.SIGSTOP)
        os.kill(server, signal.SIGKILL)
        app.kill()
        app.wait()
        (release := tmp_path / "next-release").mkdir()
        respelt = "sqlite:../shop.db" if provider == "sqlite" else url.replace("postgres:", "postgresql+psycopg:", 1)
        run(sys.executable, "-c", SUCCESSOR, cwd=release, ACTA_URL=respelt)
        assert '"output":"resumed"' in job()
