"""Makes one run on each provider, and says how to repeat and inspect it."""

import json
import os
import random
import shutil
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

from support import BINARY

from . import scenario
from .cluster import Cluster

SEED = os.environ.get("ACTA_SEED") or str(random.randrange(2**32))
ROUNDS = 4 if os.environ.get("ACTA_LONG") else 1
folders = []


@pytest.fixture(scope="session", params=["sqlite", "postgres"])
def run(request):
    folder = Path(tempfile.mkdtemp(prefix=f"acta-system-{request.param}-"))
    folders.append(folder)
    with closing(Cluster(BINARY, request.param, folder)) as cluster:
        evidence = scenario.run(cluster, SEED, ROUNDS)
    (folder / "evidence.json").write_text(json.dumps(vars(evidence)))
    return evidence


def pytest_sessionfinish(exitstatus):
    while exitstatus == pytest.ExitCode.OK and folders:
        shutil.rmtree(folders.pop())


def pytest_terminal_summary(terminalreporter):
    terminalreporter.write_line(f"ACTA_SEED={SEED}")
    for folder in folders:
        terminalreporter.write_line(f"history and logs: {folder}")
