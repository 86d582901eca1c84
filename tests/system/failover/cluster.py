"""A run's processes on a replicated database."""

from support.patroni import Patroni

from ..cluster import Cluster

SHORT_TIMEOUT = "&connect_timeout=2"


class ReplicatedCluster(Cluster):
    def __init__(self, binary, patroni, folder):
        super().__init__(binary, "postgres", folder, Patroni(patroni, folder / "logs"))
        self.environment["SYSTEM_SLOWDOWN"] = "5"
        # By default, psql waits for a frozen host for ever.
        self.shop += SHORT_TIMEOUT

    def server_environment(self, name):
        """The second server shows the effect of `connect_timeout`. Other users of the ledger have the default."""
        url = self.environment["DATABASE_URL"] + (SHORT_TIMEOUT if name == "server-2" else "")
        return self.environment | {"DATABASE_URL": url}
