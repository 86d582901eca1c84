"""Each language resumes the jobs that the previous release's workers have begun, and the reverse."""

import shutil
from contextlib import ExitStack

import pytest
from stage import PLAYERS, QUEUE, Stage, play_relay

from support import REPOSITORY, TIMEOUT, Server, run, tool

from .releases import binaries, extract_previous
from .test_clients import build_typescript


@pytest.fixture(scope="module")
def old_players(tmp_path_factory):
    """Today's programs on the previous release's clients and library, each with its environment."""
    release = extract_previous(tmp_path_factory.mktemp("release"))
    build_typescript(release / "clients/typescript")
    run("npm", "run", "build", "--", "--noCheck", cwd=REPOSITORY / "clients/typescript")
    shutil.copy(REPOSITORY / "tests/clients/programs.mjs", release / "tests/clients")
    program = shutil.copy(REPOSITORY / "tests/clients/app.mjs", release / "tests/clients")
    return {
        "python": (PLAYERS["python"], {"PYTHONPATH": str(release / "clients/python/src")}),
        "typescript": ([tool("node"), program], {}),
        "rust": ([binaries("PREVIOUS")[0] + "-player"], {"ACTA_LEDGER": "sqlite:ledger/acta.db"}),
    }


@pytest.mark.parametrize("order", ["old new old new old new", "new old new old new old", "old old old old new new"])
@pytest.mark.parametrize("new", PLAYERS)
@pytest.mark.parametrize("old", PLAYERS)
def test_the_runs_of_a_job_alternate_between_the_releases(tmp_path, old_players, old, new, order):
    def run_old():
        program, environment = old_players[old]
        assert stage.spawn([*program, "drain", f'{{"queue": "{QUEUE}"}}'], env=environment).wait(TIMEOUT) == 0

    # The previous release creates the ledger, which therefore still admits it.
    Server(tmp_path / "ledger", binary=binaries("PREVIOUS")[0]).close()
    with ExitStack() as stack:
        stage = Stage(stack, tmp_path, Server(tmp_path / "ledger", "--migrate", binary=binaries("CURRENT")[0]))
        runs = {"old": run_old, "new": lambda: stage.call(new, "drain")}
        play_relay(stage, [runs[release] for release in order.split()])
