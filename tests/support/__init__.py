"""What the Python suites and benchmarks share. It needs only the standard library, except for `proxy`."""

# ruff: noqa: F401
from .processes import BINARY, ENVIRONMENT, REPOSITORY, restore_signals, run, servers_of, spawn, tool
from .server import Server
from .waiting import DEADLINE_S, TIMEOUT, background, eventually, wait_for
