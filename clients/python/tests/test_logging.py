"""A worker reports its failures whatever the application's logging set-up, unless that set-up says otherwise."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from support import TIMEOUT

APP = """
import logging.config, os
import acta

ROOT = {{
    "version": 1,
    "formatters": {{"own": {{"format": "own format: %(message)s"}}}},
    "handlers": {{"console": {{"class": "logging.StreamHandler", "formatter": "own"}}}},
    "root": {{"handlers": ["console"]}},
}}
{set_up}
worker = acta.Worker(acta.Client().queue(os.environ["QUEUE"]), isolation={isolation})

@worker.handler
def refuse(item):
    exec(item.payload or "")
    raise acta.BusinessException("no stock")

if __name__ == "__main__":
    worker.run(wait=0)
"""
COMMAND = ("-m", "acta", "app", "--until-idle")
PLAIN = "logging.config.dictConfig({'version': 1})"
FAILURE = "failed for good: no stock"
SILENCERS = {
    "disabled": f"{PLAIN}; logging.getLogger('acta').disabled = True",
    "level": "logging.config.dictConfig({**ROOT, 'loggers': {'acta': {'level': 'CRITICAL'}}})",
    "handler": "log = logging.getLogger('acta'); log.addHandler(logging.NullHandler()); log.propagate = False",
}


@pytest.fixture(autouse=True)
def folder(tmp_path, queue, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUEUE", queue.name)


def errors_of(set_up, arguments=COMMAND, isolation=False, status=0, **variables):
    Path("app.py").write_text(APP.format(set_up=set_up, isolation=isolation))
    command, environment = [sys.executable, *arguments], os.environ | variables
    ended = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT)
    assert ended.returncode == status, ended.stderr
    return ended.stderr


@pytest.mark.parametrize("isolation", [False, pytest.param(True, marks=pytest.mark.full)])
@pytest.mark.parametrize("arguments", [COMMAND, ["app.py"]], ids=["command", "script"])
def test_a_plain_configuration_keeps_final_failures(queue, arguments, isolation):
    queue.enqueue()
    assert errors_of(PLAIN, arguments, isolation).count(FAILURE) == 1


def test_a_configuration_that_a_handler_loads_keeps_final_failures(queue):
    job = queue.enqueue("logging.config.dictConfig(ROOT)")
    assert f"own format: {job.id} (no name) {FAILURE}" in errors_of("")


@pytest.mark.full
def test_a_django_configuration_keeps_final_failures(plain):
    Path("settings.py").write_text(f"""
import django
INSTALLED_APPS = ["acta.django", *["django_tasks"] * (django.VERSION < (6,))]
TASKS = {{"default": {{"BACKEND": "acta.django.Backend", "QUEUES": [{plain.name.removeprefix("plain/")!r}]}}}}
LOGGING = {{"version": 1}}
import acta
""")
    plain.enqueue(name="os.getpid", max_attempts=1)
    arguments = ["-m", "django", "acta_worker", "--until-idle"]
    assert "failed for good" in errors_of("", arguments, DJANGO_SETTINGS_MODULE="settings")


@pytest.mark.full
def test_a_logger_that_is_routed_elsewhere_stays_there(queue):
    queue.enqueue()
    handlers = {"file": {"class": "logging.FileHandler", "filename": "own.log"}}
    configuration = {
        "version": 1,
        "handlers": handlers,
        "loggers": {"acta": {"handlers": ["file"], "propagate": False}},
    }
    assert errors_of(f"logging.config.dictConfig({configuration})") == ""
    assert FAILURE in Path("own.log").read_text()


@pytest.mark.full
@pytest.mark.parametrize("silencer", SILENCERS)
def test_a_silenced_logger_stays_silent(queue, silencer):
    queue.enqueue()
    assert errors_of(SILENCERS[silencer]) == ""


@pytest.mark.parametrize(
    "set_up",
    [
        pytest.param(PLAIN, id="plain"),
        *(pytest.param(set_up, id=name, marks=pytest.mark.full) for name, set_up in SILENCERS.items()),
    ],
)
def test_the_command_says_once_why_it_exits(own_server, set_up):
    own_server.token("any", "robot")
    assert errors_of(set_up, status=2, ACTA_URL=own_server.url, ACTA_TOKEN="wrong").count("valid token") == 1


@pytest.mark.full
def test_the_supervisor_says_why_it_exits(queue):
    queue.enqueue("os._exit(2)")
    assert "exited with status 2" in errors_of("", [*COMMAND, "-p", "2"], status=2)


@pytest.mark.full
def test_an_interrupted_command_says_so():
    assert "interrupted" in errors_of("raise KeyboardInterrupt", status=130)
