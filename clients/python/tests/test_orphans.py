"""After kill -9, the programs that a handler has started end before its job is released."""

import json
import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

import acta
from support import BINARY, eventually, run, servers_of

APP = """
import acta, json, os, subprocess, sys, time

queue = acta.Client().queue("plain/q")
worker = acta.Worker(queue, isolation="isolation" in sys.argv, lease=600)

def start(**options):
    return subprocess.Popen(["/bin/sleep", "120"], **options).pid

@worker.handler
def hold(item):
    programs = [start(), start(start_new_session=True), start(env={})]
    # A program without the mark is found only once the server has seen it.
    time.sleep(1)
    print(json.dumps(programs), flush=True)
    time.sleep(120)

if __name__ == "__main__":
    queue.enqueue(key="job")
    print(start(), flush=True)
    time.sleep(0.05)  # The kernel records the start of a process in hundredths of a second.
    if "loop" in sys.argv:
        for item in queue.items(lease=600):
            hold(item)
    worker.run()
"""
SUPERVISED = """
import acta, json, os, pathlib, subprocess, time

worker = acta.Worker(acta.Client().queue(os.environ["QUEUE"]), concurrency=1, lease=600)

@worker.handler
def hold(item):
    programs = [subprocess.Popen(["sleep", "120"], start_new_session=apart).pid for apart in (False, True)]
    if (fork := os.fork()) == 0:
        time.sleep(120)
        os._exit(0)
    pathlib.Path(f"{item.payload}.new").write_text(json.dumps([os.getpid(), *programs, fork]))
    os.rename(f"{item.payload}.new", item.payload)
    time.sleep(120)
"""
FORK = """
import acta, os

def mark():
    for _ in acta.Client().queue("plain/q").items():
        pass
    return os.environ["ACTA_WORKER_MARK"]

acta.Client().schedules()
assert "ACTA_WORKER_MARK" not in os.environ
first = mark()
if os.fork() == 0:
    assert mark() != first
    print(os.getpid(), flush=True)
    input()
else:
    assert mark() == first and os.wait()[1] == 0
"""


@pytest.fixture(autouse=True)
def ledger(environment, tmp_path, monkeypatch):
    monkeypatch.setenv("ACTA_ORCHESTRATOR", BINARY)
    monkeypatch.setenv("ACTA_URL", f"sqlite:{tmp_path / 'acta.db'}")


def is_running(pid):
    with suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    return False


@pytest.mark.parametrize("kind", ["threads", "loop", "isolation"])
def test_only_the_handlers_programs_end(tmp_path, kind):
    (tmp_path / "app.py").write_text(APP)
    with subprocess.Popen(
        [sys.executable, tmp_path / "app.py", kind], stdout=subprocess.PIPE, preexec_fn=os.setpgrp
    ) as app:
        try:
            earlier, programs = json.loads(app.stdout.readline()), json.loads(app.stdout.readline())
            sibling = subprocess.Popen(["sleep", "120"], preexec_fn=lambda: os.setpgid(0, app.pid))
            assert all(map(is_running, programs))
            app.kill()
            eventually(lambda: '"status":"ready"' in run(BINARY, "jobs", "show", "job", "--json"))
            assert list(map(is_running, programs)) == [False] * 3
            eventually(lambda: not servers_of(app.pid))
            assert is_running(earlier) and is_running(sibling.pid)
        finally:
            os.killpg(app.pid, signal.SIGKILL)
    sibling.wait()


def test_a_supervisor_ends_the_programs_of_its_killed_worker(server, tmp_path):
    def begin(name):
        job = client.queue(queue).enqueue(name)
        eventually((tmp_path / name).exists)
        return job, json.loads((tmp_path / name).read_text())

    (tmp_path / "app.py").write_text(SUPERVISED)
    client, queue = acta.Client(server.url), "plain/supervised"
    command = [sys.executable, "-m", "acta", "app", "--processes=2"]
    environment = os.environ | {"ACTA_URL": server.url, "QUEUE": queue}
    with subprocess.Popen(command, cwd=tmp_path, env=environment, preexec_fn=os.setpgrp) as app:
        programs, others = [], []
        try:
            job, (worker, *programs) = begin("first")
            _, others = begin("second")
            # So that no later run starts programs.
            run(*server.command, "queues", "pause", "--queue", queue)
            # Among them is the resource tracker of `multiprocessing`.
            children = set(map(int, Path(f"/proc/{app.pid}/task/{app.pid}/children").read_text().split())) - {worker}
            os.kill(worker, signal.SIGKILL)
            eventually(lambda: client.job(job.id).state == "ready")
            assert list(map(is_running, programs)) == [False] * 3
            assert all(map(is_running, [app.pid, *others, *children]))
        finally:
            os.killpg(app.pid, signal.SIGKILL)
            for pid in filter(is_running, programs + others):
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)


def test_a_forked_worker_has_its_own_mark_and_its_server_has_none():
    with subprocess.Popen([sys.executable, "-c", FORK], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as app:
        (server,) = servers_of(int(app.stdout.readline()))
        assert b"ACTA_WORKER_MARK" not in Path(f"/proc/{server}/environ").read_bytes()
        app.communicate(b"\n")
    assert app.returncode == 0
