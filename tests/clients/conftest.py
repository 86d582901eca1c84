from contextlib import ExitStack

import pytest
from stage import PROGRAMS, Stage

from support import Server


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def stage(stack, tmp_path):
    return Stage(stack, tmp_path, Server(tmp_path / "ledger"))


@pytest.fixture(params=PROGRAMS)
def language(request):
    return request.param


@pytest.fixture
def other(language):
    return next(name for name in PROGRAMS if name != language)
