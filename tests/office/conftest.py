from collections.abc import Iterator
from contextlib import closing

import pytest

from .calc import LOCALES, Calc
from .ledger import Ledger


@pytest.fixture
def ledger(tmp_path):
    return Ledger(tmp_path)


@pytest.fixture(scope="session", params=[pytest.param(name, marks=pytest.mark.xdist_group(name)) for name in LOCALES])
def calc(request, tmp_path_factory):
    with closing(Calc(tmp_path_factory.mktemp("calc"), request.param)) as calc:
        yield calc


@pytest.fixture(scope="session")
def other_calc(calc: Calc, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Calc]:
    """A second LibreOffice, whose locale has the other decimal mark."""
    with closing(Calc(tmp_path_factory.mktemp("calc"), "en-US" if calc.is_german else "de-DE")) as other:
        yield other
