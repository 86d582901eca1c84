"""A run's processes, which reach the ledger through a proxy that delays every round trip."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support import DEADLINE_S
from support.postgres_proxy import PostgresProxy

from ..cluster import Cluster

DELAY_MS = 2


class DistantCluster(Cluster):
    def __init__(self, binary: str, folder: Path) -> None:
        super().__init__(binary, "postgres", folder)
        self.proxy = PostgresProxy(f"{self.postgres.folder}/.s.PGSQL.5432", records=False)
        # A client that gave up early would make the speed of the machine count as a failed add.
        self.environment["SYSTEM_FIRST_TIMEOUT_S"] = str(DEADLINE_S)
        self.environment |= {"SYSTEM_SLOWDOWN": "5", "SYSTEM_CLAIMS_BY_NAME": "1"}

    def create_databases(self) -> None:
        super().create_databases()
        self.environment["DATABASE_URL"] = f"postgres://postgres@127.0.0.1:{self.proxy.port}/postgres"

    @contextmanager
    def working(self) -> Iterator[None]:
        """A delay before and after would only make the test longer."""
        self.proxy.delay_ms = DELAY_MS
        yield
        self.proxy.delay_ms = 0

    def close(self) -> None:
        try:
            super().close()
        finally:
            self.proxy.close()
