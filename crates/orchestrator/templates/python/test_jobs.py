"""The fixture `acta_server` gives each test an empty ledger."""

import pytest

from acta import BusinessException
from acta.testing import Server
from jobs import add_tax, worker


def test_tax_is_added(acta_server: Server) -> None:
    added = add_tax.enqueue("DE", cents=10_000)
    acta_server.driver(worker).run_due()
    assert add_tax.result(added.id) == 11_900


def test_an_unknown_country_fails(acta_server: Server) -> None:
    add_tax.enqueue("XX", cents=10_000)
    with pytest.raises(BusinessException, match="no tax rate for XX"):
        acta_server.driver(worker).run_due()
