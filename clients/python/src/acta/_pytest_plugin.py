"""Fixtures, which pytest finds once the package is installed."""

from collections.abc import Iterator

import pytest

from ._clients.client import Client
from .testing import Server


@pytest.fixture
def acta_database_url() -> str | None:
    """Override this to have `acta_server` keep its ledger in a test's own PostgreSQL database."""
    return None


@pytest.fixture
def acta_server(monkeypatch: pytest.MonkeyPatch, acta_database_url: str | None) -> Iterator[Server]:
    """A real server with an empty ledger, which ACTA_URL names. Every client with a database URL or none uses it."""
    with Server(database_url=acta_database_url) as server:
        monkeypatch.setenv("ACTA_URL", server.url)
        monkeypatch.delenv("ACTA_TOKEN", raising=False)
        server._take_over_clients()
        yield server


@pytest.fixture
def acta_client(acta_server: Server) -> Iterator[Client]:
    """A client of `acta_server`. It also reads with the keys of every other client."""
    with acta_server._connect() as client:
        yield client
