"""What isolation needs of a Python program. tests/clients has the scenarios that both clients play."""

import ssl
import subprocess
import sys
from pathlib import Path

import pytest

import acta
from endings import endings
from support import TIMEOUT, eventually, run

COMMAND = Path(sys.executable).with_name("acta-worker")
PRELUDE = """
import os, threading, time
import acta

worker = acta.Worker(acta.Client().queue(os.environ["QUEUE"]), isolation=True)
"""


@pytest.fixture
def write(tmp_path, queue, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUEUE", queue.name)
    return lambda source: Path("app.py").write_text(PRELUDE + source)


def python(*arguments):
    return subprocess.run([sys.executable, *arguments], capture_output=True, text=True, timeout=TIMEOUT, check=False)


def test_what_a_child_cannot_have_is_refused_before_any_claim(queue):
    def local():
        pass

    for register in (lambda worker: worker.handler(lambda _: None), lambda worker: worker.task(local)):
        worker = acta.Worker(queue, isolation=True)
        register(worker)
        with pytest.raises(ValueError, match="at the top level of a module"):
            worker.run()
    worker = acta.Worker(acta.Client(verify=ssl.create_default_context()).queue("q"), isolation=True)
    worker.handler(print)
    with pytest.raises(ValueError, match="`verify` must be a path"):
        worker.run()
    with pytest.raises(ValueError, match="max_memory must be a whole number"):
        acta.Isolation(max_memory="1GB")
    with pytest.raises(TypeError, match="isolation must be True"):
        acta.Worker(queue, isolation={"max_jobs": 1})


@pytest.mark.parametrize("arguments", [["app.py"], ["-c", "import app"]])
@pytest.mark.full
def test_a_worker_that_starts_on_import_says_what_to_change(queue, write, arguments):
    write("@worker.task\ndef work(): pass\nworker.run()")
    queue.enqueue({}, name="work")
    ended = python(*arguments)
    assert ended.returncode == 1
    assert 'under `if __name__ == "__main__":`' in ended.stderr
    assert "a child process could not load the handlers (exit code 1)" in ended.stderr
    assert [job.attempts for job in queue.find()] == [0]


def test_a_handler_may_settle_its_job_and_start_processes(client, queue, write):
    write("""
from concurrent.futures import ProcessPoolExecutor

@worker.handler
def work(item):
    with ProcessPoolExecutor(1) as pool:
        item.succeed(pool.submit(abs, -3).result())
    if item.payload:
        os._exit(1)
""")
    jobs = queue.enqueue_many([{"payload": True}, {"payload": False}])
    run(COMMAND, "app", "--until-idle")
    assert [client.result(job.id, 0) for job in jobs] == [3, 3]


def test_the_run_after_a_crash_replaces_the_events_of_its_step(client, queue, write):
    write("""
@worker.handler
def work(item):
    def answer():
        item.emit(item.fence)
        item.progress("the event is written")
        if item.fence == 1:
            os._exit(1)

    item.emit("begin")
    item.step("plan", int)
    item.step("answer", answer)
""")
    job = queue.enqueue(max_attempts=2, backoff="none")
    run(COMMAND, "app", "--until-idle")
    assert [event.value for event in client.stream(job.id, timeout=0) if event.type == "data"] == ["begin", 2]


def test_a_crash_is_noticed_although_the_application_reaps_its_children(client, queue, write):
    write("""
import signal
signal.signal(signal.SIGCHLD, signal.SIG_IGN)

@worker.handler
def crash(_):
    os._exit(1)
""")
    job = queue.enqueue(max_attempts=1)
    run(COMMAND, "app", "--until-idle")
    assert client.job(job.id).failure.code == "exit-code-255"


@pytest.mark.full
def test_a_child_sets_up_django_and_sends_its_spans(queue, write):
    Path("settings.py").write_text('DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}}')
    write("""
from django.apps import apps
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider, export
assert apps.ready
trace.set_tracer_provider(provider := TracerProvider())
provider.add_span_processor(export.BatchSpanProcessor(export.ConsoleSpanExporter(), schedule_delay_millis=600_000))

@worker.task
def work(): pass
""")
    queue.enqueue({}, name="work", traceparent=f"00-{'a' * 32}-{'b' * 16}-01")
    spans = run(COMMAND, "app", "--until-idle", DJANGO_SETTINGS_MODULE="settings")
    assert '"name": "process work"' in spans
    assert f'"parent_id": "0x{"b" * 16}"' in spans


def test_a_program_can_exit_while_its_worker_runs_on_a_daemon_thread(queue, write):
    write("""
@worker.handler
def hang(_):
    open("begun", "w").close()
    time.sleep(600)

if __name__ == "__main__":
    threading.Thread(target=worker.run, daemon=True).start()
    while not os.path.exists("begun"):
        time.sleep(0.02)
""")
    queue.enqueue()
    assert python("app.py").returncode == 0
    assert [(job.state, job.attempts) for job in queue.find()] == [("ready", 0)]


def is_alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] not in "ZX"
    except OSError:
        return False


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_detached_descendants_end_with_a_killed_worker_although_the_handler_holds_the_gil(queue, write):
    write("""
import re, subprocess

@worker.handler
def browse(_):
    unmarked = subprocess.Popen(["/bin/sleep", "90"], start_new_session=True, env={}).pid
    orphan = int(subprocess.check_output("sleep 90 > /dev/null & echo $!", shell=True, start_new_session=True))
    print(os.getpid(), unmarked, orphan, flush=True)
    re.match("(a+)+b", "a" * 32)
""")
    queue.enqueue()
    with subprocess.Popen([COMMAND, "app"], stdout=subprocess.PIPE) as worker:
        pids = [int(pid) for pid in worker.stdout.readline().split()]
        worker.kill()
    assert len(pids) == 3
    eventually(lambda: not any(map(is_alive, pids)))


@pytest.mark.parametrize("isolation", [False, True])
@pytest.mark.parametrize("ending", ["raise ValueError", "item.fail('no dump')"])
def test_a_failure_just_after_a_signal_is_free(client, queue, write, isolation, ending):
    write(f"""
import signal
worker = acta.Worker(acta.Client().queue(os.environ["QUEUE"]), isolation={isolation})

@worker.handler
def dump(item):
    if {isolation}:
        os.kill(os.getppid(), signal.SIGTERM)
    else:  # The main thread, which runs Python's signal handlers, sleeps on.
        signal.pthread_kill(threading.get_ident(), signal.SIGTERM)
    {ending}
""")
    job = queue.enqueue(max_attempts=1)
    run(COMMAND, "app")
    assert (client.job(job.id).state, endings(client, job)) == ("ready", ["interrupted"])


@pytest.mark.parametrize("wait", ["time.sleep(600)", "while True: item.check(); time.sleep(0.01)"])
@pytest.mark.full
def test_a_timeout_after_a_freeze_of_the_child_alone_is_free(client, queue, write, wait):
    write(f"""
import subprocess

@worker.handler
def freeze(item):
    if item.fence == 1:
        subprocess.run("kill -STOP $PPID; sleep 2; kill -CONT $PPID", shell=True)
        {wait}
""")
    job = queue.enqueue(timeout=5, max_attempts=1)
    run(COMMAND, "app", "--until-idle")
    assert (client.job(job.id).state, endings(client, job)) == ("succeeded", ["interrupted"])
