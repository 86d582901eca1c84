import os
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from acta._command.python_files import PythonFiles
from databases import database
from endings import endings
from support import BINARY, REPOSITORY, TIMEOUT, eventually, run
from support.clocks import expire_lease

COMMAND = Path(sys.executable).with_name("acta-worker")
APP = """
import os, pathlib, time
import acta

worker = acta.Worker(acta.Client().queue(os.environ["QUEUE"]), grace=60)
other = acta.Worker(acta.Client().queue(os.environ["QUEUE"] + "-other"))
other.handler(lambda item: "other")

@worker.task
def hold() -> int:
    pathlib.Path(f"{os.getpid()}.pid").touch()
    while not os.path.exists("go"):
        time.sleep(0.02)
    return os.getpid()
"""


@pytest.fixture(autouse=True)
def app(tmp_path, queue, monkeypatch):
    (tmp_path / "app.py").write_text(APP)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUEUE", queue.name)


@contextmanager
def started(*arguments, program=COMMAND):
    with Path("log").open("w") as log:
        process = subprocess.Popen([program, *arguments], stderr=log, start_new_session=True)
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def pids(count):
    return eventually(lambda: (found := [int(file.stem) for file in Path().glob("*.pid")])[count - 1 :] and found)


def logged(text, count=1):
    eventually(lambda: Path("log").read_text().count(text) >= count)


@pytest.mark.parametrize(
    ("processes", "send"),
    [
        (1, lambda pid: os.kill(pid, signal.SIGTERM)),
        (2, lambda pid: os.kill(pid, signal.SIGTERM)),
        (2, lambda pid: os.killpg(pid, signal.SIGINT)),
    ],
    ids=["alone", "supervisor", "group"],
)
def test_a_signal_lets_running_jobs_finish(queue, processes, send):
    queue.enqueue_many([{"name": "hold"}] * (processes + 1))
    with started("app", "--processes", str(processes)) as process:
        running = pids(processes)
        send(process.pid)
        logged("shutting down", processes)
        Path("go").touch()
        assert process.wait(TIMEOUT) == 0
    assert sorted(job.output or 0 for job in queue.find()) == sorted([0, *running])


# The survivor's lease outlasts a move of the clock to the end of the victim's.
SURVIVOR_AND_VICTIM = [{"name": "hold", "lease": 3600}, {"name": "hold", "lease": 600}]


def holder_of(client, job):
    return next(pid for pid in pids(2) if client.job(job.id).raw["claimedBy"].endswith(f"~{pid}"))


def test_a_dead_process_is_replaced_and_orphans_stop(clocked, client, queue):
    jobs = queue.enqueue_many(SURVIVOR_AND_VICTIM)
    with started("app:worker", "-p", "2") as process:
        os.kill(holder_of(client, jobs[1]), signal.SIGKILL)
        logged("killed by signal 9; starting another")
        expire_lease(clocked, client, jobs[1])
        pids(3)
        process.kill()
        logged("shutting down", 2)
        Path("go").touch()
        assert len({client.result(job.id, TIMEOUT) for job in jobs}) == 2


@pytest.mark.full
def test_a_replacement_that_cannot_be_loaded_is_tried_again(clocked, client, queue):
    Path("app.py").write_text(APP + "if os.path.exists('down'): raise ConnectionError('the database is restarting')")
    jobs = queue.enqueue_many(SURVIVOR_AND_VICTIM)
    with started("app", "-p", "2") as process:
        victim = holder_of(client, jobs[1])
        Path("down").touch()
        os.kill(victim, signal.SIGKILL)
        logged("exited with status 1; starting another")
        expire_lease(clocked, client, jobs[1])
        Path("down").unlink()
        pids(3)
        Path("go").touch()
        assert len({client.result(job.id, TIMEOUT) for job in jobs}) == 2
        process.terminate()
        assert process.wait(TIMEOUT) == 0


def test_a_signal_stops_every_worker_of_a_process(queue):
    Path("main.py").write_text("""
import asyncio, os, signal, threading
import acta
workers = [acta.Worker(acta.Client().queue(os.environ["QUEUE"])) for _ in range(3)]
everyone = threading.Barrier(3, lambda: os.kill(os.getpid(), signal.SIGTERM))
for worker in workers:
    worker.handler(lambda item: everyone.wait())

async def main():
    await asyncio.gather(workers[0].run_async(), workers[1].run_async(), asyncio.to_thread(workers[2].run))

asyncio.run(main())
assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
""")
    queue.enqueue_many([{}] * 3)
    run(sys.executable, "main.py")
    assert [job.state for job in queue.find()] == ["succeeded"] * 3


def test_a_second_signal_ends_everything(queue):
    queue.enqueue_many([{"name": "hold"}] * 2)
    with started("app", "-p", "2") as process:
        running = pids(2)
        process.terminate()
        logged("shutting down", 2)
        process.terminate()
        assert process.wait(TIMEOUT) == 130
        for pid in running:
            with pytest.raises(ProcessLookupError):
                os.kill(pid, 0)


@pytest.mark.parametrize("processes", ["1", "2"])
def test_several_workers_run_until_idle(client, queue, processes):
    jobs = [queue.enqueue(name="hold"), client.queue(f"{queue.name}-other").enqueue()]
    Path("go").touch()
    run(sys.executable, "-m", "acta", "app", "app:other", "--until-idle", "-c", "3", "-p", processes)
    assert [client.job(job.id).state for job in jobs] == ["succeeded"] * 2


@pytest.mark.parametrize("processes", ["1", "2"])
@pytest.mark.parametrize(
    ("target", "message"),
    [
        ("absent", "no module absent"),
        ("app.py", "not a module's name"),
        ("app:os", "no acta.Worker named os"),
        ("broken", "No module named 'absent'"),
        ("app", "valid token"),
    ],
)
@pytest.mark.full
def test_a_worker_that_cannot_work_is_not_restarted(own_server, monkeypatch, target, message, processes):
    Path("broken.py").write_text("import absent")
    own_server.token("any", "robot")
    monkeypatch.setenv("ACTA_URL", own_server.url)
    monkeypatch.setenv("ACTA_TOKEN", "wrong")
    with started(target, "-p", processes) as process:
        assert process.wait(TIMEOUT) == 2
    assert message in Path("log").read_text()


def test_django_is_set_up_and_its_connections_are_renewed(queue):
    Path("settings.py").write_text('DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}}')
    Path("tasks.py").write_text("""
from django.apps import apps
from django.db import connection
from app import worker
assert apps.ready

@worker.task
def query():
    connection.cursor().execute("SELECT 1")
    connection.connection.close()
""")
    queue.enqueue_many([{"name": "query"}] * 2)
    run(COMMAND, "tasks", "--until-idle", DJANGO_SETTINGS_MODULE="settings")
    assert [job.state for job in queue.find()] == ["succeeded"] * 2


@pytest.mark.parametrize("has_company", [False, True])
@pytest.mark.full
def test_async_tasks_get_past_a_broken_django_connection(queue, has_company):
    Path("tasks.py").write_text("""
import asyncio
from asgiref.sync import sync_to_async
from django.db import connection
from app import worker
done = asyncio.Event()

@worker.task
async def company():
    await done.wait()

@worker.task(name="query")
async def query(sql: str):
    await sync_to_async(lambda: connection.cursor().execute(sql) and None)()
    if sql == "SELECT 1":
        done.set()
""")
    queue.enqueue_many([{"name": "company"}] * has_company)
    for sql in ("SELECT pg_terminate_backend(pg_backend_pid())", "SELECT 1"):
        queue.enqueue({"sql": sql}, name="query", max_attempts=1)
    with database("postgres", None) as url:
        parts = urlsplit(url)
        settings = {"NAME": parts.path[1:], "HOST": parts.hostname, "PORT": parts.port, "USER": parts.username}
        settings["ENGINE"] = "django.db.backends.postgresql"
        Path("settings.py").write_text(f"DATABASES = {{'default': {settings}}}")
        run(COMMAND, "tasks", "--until-idle", "-c", str(1 + has_company), DJANGO_SETTINGS_MODULE="settings")
    assert [job.state for job in queue.find(name="query")] == ["succeeded", "failed"]


@pytest.mark.parametrize(
    "place", ["sqlite", *(pytest.param(kind, marks=pytest.mark.full) for kind in ("postgres", "mysql", "ledger"))]
)
def test_the_pytest_fixture_delivers_what_a_transaction_enqueues(place, tmp_path):
    Path("go").touch()
    Path("test_app.py").write_text("""
import os, pytest
from app import hold, worker
from databases import execute, with_sqlalchemy
PLACE, URL = os.environ["PLACE"], os.environ["URL"]

@pytest.fixture
def acta_database_url():
    return URL.replace("postgres:", "postgresql+psycopg:") if PLACE == "ledger" else None

def test_hold(acta_server):
    if PLACE != "ledger":
        execute(URL, acta_server.outbox_ddl(PLACE))
    with with_sqlalchemy(URL) as session:
        hold.enqueue_in(session)
    if PLACE != "ledger":
        acta_server.relay("shop.db" if PLACE == "sqlite" else URL)
    worker.run(wait=0)
    assert [job.state for job in worker._served.first.find()] == ["succeeded"]
""")
    with database(place.replace("ledger", "postgres"), tmp_path) as url:
        helpers = f"{Path(__file__).parent}{os.pathsep}{REPOSITORY / 'tests'}"
        settings = {"PLACE": place, "URL": url, "PYTHONPATH": helpers}
        run(sys.executable, "-m", "pytest", "-p", "no:cacheprovider", ACTA_ORCHESTRATOR=str(BINARY), **settings)


def test_the_pytest_fixture_redirects_an_imported_application_to_a_fresh_ledger(queue):
    Path("go").touch()
    Path("test_app.py").write_text("""
import acta, pytest
from app import hold, worker

@pytest.mark.parametrize("run", range(2))
def test_hold(acta_server, acta_client, run):
    added = hold.enqueue()
    worker.run(wait=0)
    assert [job.output for job in acta_client.queue(worker._served.first.name).find()] == [hold.result(added.id)]
    configured = acta.Client("http://acta.invalid")
    acta_server.attach(configured)
    assert configured.job(added.id).id in acta_server.run("jobs", "show", added.id)

def test_afterwards():
    hold.enqueue()
""")
    command = (sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider")
    assert "3 passed" in run(*command, ACTA_ORCHESTRATOR=str(BINARY), TS_QUEUE_PROVIDER="postgres")
    assert len(list(queue.find())) == 1
    assert "set ACTA_ORCHESTRATOR" in run(*command, ACTA_ORCHESTRATOR="absent", status=1)


def test_the_processes_of_a_named_robot_have_names_of_their_own(queue):
    Path("app.py").write_text(APP.replace("grace=60", "robot='desk-4'"))
    queue.enqueue_many([{"name": "hold"}] * 2)
    with started("app", "--processes", "2"):
        assert {f"desk-4~{pid}" for pid in pids(2)} == {job.raw["claimedBy"] for job in queue.find()}


STUBBORN = """
import asyncio, multiprocessing

acta._worker.pool._ABORT_TIMEOUT = 0

@worker.task
async def thread() -> None:
    await asyncio.to_thread(hold)

@worker.task
def process() -> None:
    multiprocessing.Process(target=time.sleep, args=[600]).start()
    hold()

if __name__ == "__main__":
    worker.run()
"""


@pytest.mark.parametrize(
    ("program", "target", "name"),
    [(sys.executable, "app.py", "thread"), pytest.param(COMMAND, "app", "process", marks=pytest.mark.full)],
    ids=["script", "command"],
)
def test_work_that_a_handler_leaves_running_does_not_delay_the_exit(client, queue, program, target, name):
    Path("app.py").write_text(APP.replace("grace=60", "grace=0") + STUBBORN)
    job = queue.enqueue(name=name)
    with started(target, program=program) as process:
        pids(1)
        process.terminate()
        assert process.wait(TIMEOUT) == 0
    assert endings(client, job) == ["shut-down"]


@pytest.mark.parametrize("isolation", [False, pytest.param(True, marks=pytest.mark.full)])
def test_a_reload_gives_a_running_job_the_new_code_even_after_a_syntax_error(client, queue, isolation):
    app = APP.replace("grace=60", f"grace=600, isolation={isolation}")
    Path("app.py").write_text(app)
    job = queue.enqueue(name="hold", max_attempts=1)
    with started("app", "--reload") as process:
        pids(1)
        Path("app.py").write_text("def")
        logged("starts again when the code changes")
        assert "SyntaxError" in Path("log").read_text()
        Path("app.py").write_text(app.replace("    while not", "    return 0\n    while not"))
        assert client.result(job.id, TIMEOUT) == 0
        process.terminate()
        assert process.wait(TIMEOUT) == 0
    assert endings(client, job) == ["shut-down"]


def test_only_the_projects_python_files_cause_a_reload(tmp_path):
    # The project's own place does not matter.
    root = tmp_path / ".hidden" / "project"
    others = [".orchestrator/acta.db", "acta.db-wal", ".venv/a.py", "env/bin/a.py", "lib/site-packages/a.py", ".#a.py"]
    for name in [*others, "env/pyvenv.cfg", "shop/tasks.py"]:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).touch()
    have_changed = PythonFiles(root).from_now()
    for name in others:
        (root / name).write_text("changed")
    assert not any(have_changed() for _ in range(3))
    (root / "shop/tasks.py").write_text("changed")
    eventually(have_changed)


@pytest.mark.parametrize(
    ("options", "advice"), [(["--until-idle"], "leave out --until-idle"), ([], "pip install watchfiles")]
)
@pytest.mark.full
def test_a_reload_that_cannot_work_is_explained(options, advice):
    Path("watchfiles.py").write_text("raise ImportError")
    with started("-m", "acta", "app", "--reload", *options, program=sys.executable) as process:
        assert process.wait(TIMEOUT) == 2
    assert advice in Path("log").read_text()
