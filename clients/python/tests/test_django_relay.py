"""Django's workers relay the outbox of the database that its tasks are enqueued through."""

import json
import shutil
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from databases import create_outbox, database, execute
from support import BINARY, TIMEOUT, eventually, run

ENGINES = {"sqlite": "sqlite3", "postgres": "postgresql", "mysql": "mysql"}
SETTINGS = """
import pymysql
pymysql.install_as_MySQLdb()
DATABASES = {{"default": {database}}}
TASKS["default"]["OPTIONS"] = {options}
"""


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(Path(__file__).parent / "django_project", tmp_path / "project"))
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    monkeypatch.setenv("ACTA_ORCHESTRATOR", BINARY)
    monkeypatch.setenv("ACTA_URL", "sqlite:acta.db")


def configure(url, driver_options=None, **options):
    parts = urlsplit(url)
    entry = {"ENGINE": f"django.db.backends.{ENGINES[parts.scheme]}", "NAME": parts.path}
    if parts.hostname:
        entry |= {"NAME": parts.path[1:], "USER": parts.username, "HOST": parts.hostname, "PORT": parts.port}
    entry["OPTIONS"] = driver_options or {}
    with open("settings.py", "a") as file:
        file.write(SETTINGS.format(database=entry, options=options))


def manage(*arguments):
    """Returns what it has logged."""
    done = subprocess.run([sys.executable, "-m", "django", *arguments], capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode == 0, done.stderr
    return done.stderr


def enqueue_and_work():
    manage("shell", "-c", "from chores.tasks import echo; echo.enqueue(3)")
    return manage("acta_worker", "--until-idle")


@pytest.mark.parametrize("kind", ["sqlite", "postgres", pytest.param("mysql", marks=pytest.mark.full)])
def test_the_worker_relays_without_an_option(project, tmp_path, kind):
    with database(kind, tmp_path) as url:
        create_outbox(url)
        configure(url, DATABASE="default")
        enqueue_and_work()
    assert json.loads(run(BINARY, "jobs", "list", "--json"))["output"] == [[3], {}]


def test_it_relays_into_the_projects_own_ledger_with_isolation(project, tmp_path):
    with database("sqlite", tmp_path) as url:
        create_outbox(url)
        configure(url, DATABASE="default", LEDGER="default", WORKER={"isolation": True})
        enqueue_and_work()
    assert json.loads(run(BINARY, "jobs", "list", "--json", ACTA_URL=f"{url}.acta"))["output"] == [[3], {}]


def test_an_option_that_is_none_is_not_set(project, tmp_path):
    with database("postgres", tmp_path) as url:
        configure(url, dict.fromkeys(["sslmode", "sslrootcert", "connect_timeout", "options"]), LEDGER="default")
        enqueue_and_work()
        assert json.loads(run(BINARY, "jobs", "list", "--json", ACTA_URL=url))["output"] == [[3], {}]


def test_a_worker_may_start_before_the_table_exists(project, tmp_path):
    with database("sqlite", tmp_path) as url:
        execute(url, "CREATE TABLE orders (id)")
        configure(url, DATABASE="default")
        manage("acta_worker", "--until-idle")
        command = [sys.executable, "-m", "django", "acta_worker", "--no-reload"]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as worker:
            try:
                assert any("acta_outbox" in line for line in worker.stderr)
                create_outbox(url)
                manage("shell", "-c", "from chores.tasks import echo; echo.enqueue(3)")
                eventually(lambda: '"output":[[3],{}]' in run(BINARY, "jobs", "list", "--json"))
            finally:
                worker.terminate()


def test_a_database_with_the_ledger_needs_no_outbox(project, tmp_path):
    with database("postgres", tmp_path) as url:
        configure(url, LEDGER="default")
        assert "outbox" not in enqueue_and_work()
