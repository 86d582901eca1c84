"""The same run on a Patroni cluster, whose primary is frozen, killed and switched over after the usual faults.

It replaces the other runs if ACTA_TEST_PATRONI names a virtual environment with Patroni, as in `./test long failover`.
"""
