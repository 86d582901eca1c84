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
from .crowd import scenario as crowd
from .crowd.cluster import DistantCluster
from .failover import faults as failovers
from .failover.cluster import ReplicatedCluster

SEED = os.environ.get("ACTA_SEED") or str(random.randrange(2**32))
ROUNDS = 4 if os.environ.get("ACTA_LONG") else 1
PATRONI = os.environ.get("ACTA_TEST_PATRONI")
folders, pauses = [], []

if PATRONI:
    from .failover import corruptions  # noqa: F401 (registers the checks and corruptions)

    collect_ignore = ["test_crowd.py"]


@pytest.fixture(scope="session", params=["patroni"] if PATRONI else ["sqlite", "postgres"])
def run(request):
    folder = Path(tempfile.mkdtemp(prefix=f"acta-system-{request.param}-"))
    folders.append(folder)
    cluster = ReplicatedCluster(BINARY, PATRONI, folder) if PATRONI else Cluster(BINARY, request.param, folder)
    with closing(cluster):
        try:
            evidence = scenario.run(cluster, SEED, ROUNDS, failovers.inject_all if PATRONI else None)
        finally:
            pauses.extend(failovers.report(folder))
    (folder / "evidence.json").write_text(json.dumps(vars(evidence)))
    return evidence


@pytest.fixture(scope="session")
def crowded_run():
    folder = Path(tempfile.mkdtemp(prefix="acta-system-crowd-"))
    folders.append(folder)
    with closing(DistantCluster(BINARY, folder)) as cluster:
        evidence = crowd.run(cluster, SEED, crowd.FULL if os.environ.get("ACTA_LONG") else crowd.SMALL)
    (folder / "evidence.json").write_text(json.dumps(vars(evidence)))
    return evidence


def pytest_sessionfinish(exitstatus):
    while exitstatus == pytest.ExitCode.OK and folders:
        shutil.rmtree(folders.pop())


def pytest_terminal_summary(terminalreporter):
    for line in pauses:
        terminalreporter.write_line(line)
    terminalreporter.write_line(f"ACTA_SEED={SEED}")
    for folder in folders:
        terminalreporter.write_line(f"history and logs: {folder}")
