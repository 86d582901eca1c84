from contextlib import closing

import pytest

from support import restore_signals

from .fleet import Fleet

restore_signals()


@pytest.fixture(params=["postgres", "sqlite", "file"])
def fleet(request, tmp_path):
    with closing(Fleet(request.param, tmp_path)) as fleet:
        yield fleet
