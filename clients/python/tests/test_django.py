import os
import shutil
import sys
from pathlib import Path

from databases import SERVERS
from support import BINARY, REPOSITORY, run


def test_the_task_backend(tmp_path):
    """A process can have only one Django project."""
    tests = Path(__file__).parent
    project = shutil.copytree(tests / "django_project", tmp_path / "project")
    path = os.pathsep.join(map(str, [tests, REPOSITORY / "tests"]))
    variables = {"DJANGO_SETTINGS_MODULE": "settings", "ACTA_ORCHESTRATOR": BINARY, "PYTHONPATH": path}
    variables.update(ACTA_TEST_ORCHESTRATOR=BINARY, ACTA_TEST_POSTGRES=SERVERS["postgres"] or "")
    run(sys.executable, "-m", "pytest", "-q", "--tb=short", "cases.py", cwd=project, **variables)
