import json
import os
import shutil
import sys
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from databases import SERVERS, database
from support import BINARY, REPOSITORY, run

QUICK_CASES = "(only_a_step_that_wrote or async and sqlite) and not mysql"


def test_the_task_backend(tmp_path):
    run_cases(tmp_path, "cases.py")


@pytest.mark.parametrize(
    "selection",
    [QUICK_CASES, pytest.param(f"not ({QUICK_CASES})", marks=pytest.mark.full)],
    ids=["quick", "rest"],
)
def test_transactions_around_steps(tmp_path, selection):
    run_cases(tmp_path, "uncommitted_cases.py", "-k", selection)


def run_cases(tmp_path, *arguments):
    """A process can have only one Django project."""
    tests = Path(__file__).parent
    project = shutil.copytree(tests / "django_project", tmp_path / "project")
    path = os.pathsep.join(map(str, [tests, REPOSITORY / "tests"]))
    variables = {"DJANGO_SETTINGS_MODULE": "settings", "ACTA_ORCHESTRATOR": BINARY, "PYTHONPATH": path}
    variables.update(ACTA_TEST_ORCHESTRATOR=BINARY, ACTA_TEST_POSTGRES=SERVERS["postgres"] or "")
    variables.update(ACTA_TEST_MYSQL=SERVERS["mysql"] or "")
    run(sys.executable, "-m", "pytest", "-q", "--tb=short", *arguments, cwd=project, **variables)


LEDGER_TEST = """
import acta.django
from django.db import transaction
from django.test import TransactionTestCase

from chores.tasks import echo

acta.django.worker()  # As in a tasks module, which is imported before the test's database exists.


class Test(TransactionTestCase):
    def test_a_task_commits_with_its_transaction_and_runs(self):
        with transaction.atomic():
            echo.enqueue(1)
            transaction.set_rollback(True)
        with transaction.atomic():
            result = echo.enqueue(2)
        acta.django.worker().run(wait=0)
        result.refresh()
        self.assertEqual((result.return_value, len(list(acta.django.queue().find()))), ([[2], {}], 1))
"""


@pytest.mark.parametrize("provider", ["sqlite", "postgres"])
def test_the_ledger_follows_the_projects_database(tmp_path, provider):
    project = shutil.copytree(Path(__file__).parent / "django_project", tmp_path / "project")
    (project / "ledger_test.py").write_text(LEDGER_TEST)
    with database(provider, project) as url:
        parts = urlsplit(url)
        settings = {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db", "TEST": {"NAME": "shop.test"}}
        if provider == "postgres":
            settings = {"ENGINE": "django.db.backends.postgresql", "NAME": parts.path[1:], "USER": parts.username}
            settings |= {"HOST": parts.hostname, "PORT": parts.port, "OPTIONS": {"server_side_binding": True}}
        with (project / "settings.py").open("a") as file:
            file.write(
                f"DATABASES = {{'default': {settings}}}\nTASKS['default']['OPTIONS'] = {{'LEDGER': 'default'}}\n"
            )
        variables = {"DJANGO_SETTINGS_MODULE": "settings", "ACTA_ORCHESTRATOR": BINARY}
        manage = partial(run, sys.executable, "-m", "django", cwd=project, **variables)

        manage("test", "ledger_test")
        assert not (project / "shop.test.acta").exists()
        ledger = url if provider == "postgres" else f"sqlite:{project / 'shop.db.acta'}"
        assert run(BINARY, "jobs", "list", ACTA_URL=ledger) == ""
        manage("shell", "-c", "from chores.tasks import echo; echo.enqueue(3)")
        manage("acta_worker", "--until-idle")
        assert json.loads(run(BINARY, "jobs", "list", "--json", ACTA_URL=ledger))["output"] == [[3], {}]
