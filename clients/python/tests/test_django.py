import os
import shutil
import sys
from pathlib import Path

import pytest

from databases import SERVERS
from support import BINARY, REPOSITORY, run

QUICK_ROLLBACKS = "only_a_step_that_wrote and after_a_write and not mysql"


def test_the_task_backend(tmp_path):
    run_cases(tmp_path, "cases.py")


@pytest.mark.parametrize(
    "selection",
    [QUICK_ROLLBACKS, pytest.param(f"not ({QUICK_ROLLBACKS})", marks=pytest.mark.full)],
    ids=["quick", "rest"],
)
def test_rollbacks_around_steps(tmp_path, selection):
    run_cases(tmp_path, "rollback_cases.py", "-k", selection)


def run_cases(tmp_path, *arguments):
    """A process can have only one Django project."""
    tests = Path(__file__).parent
    project = shutil.copytree(tests / "django_project", tmp_path / "project")
    path = os.pathsep.join(map(str, [tests, REPOSITORY / "tests"]))
    variables = {"DJANGO_SETTINGS_MODULE": "settings", "ACTA_ORCHESTRATOR": BINARY, "PYTHONPATH": path}
    variables.update(ACTA_TEST_ORCHESTRATOR=BINARY, ACTA_TEST_POSTGRES=SERVERS["postgres"] or "")
    variables.update(ACTA_TEST_MYSQL=SERVERS["mysql"] or "")
    run(sys.executable, "-m", "pytest", "-q", "--tb=short", *arguments, cwd=project, **variables)
