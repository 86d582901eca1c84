import os
import sys

import pytest

import fork_scenarios as scenarios
from support import REPOSITORY, run

pytestmark = pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")

CONNECTIONS = [
    scenarios.children_get_their_own_responses,
    scenarios.a_child_neither_keeps_nor_breaks_a_connection,
    scenarios.a_fork_during_requests_inherits_no_lock,
]
OPENSSL = [
    scenarios.a_fork_waits_for_openssl_but_not_for_a_peer,
    scenarios.a_fork_waits_for_openssl_without_verification,
    scenarios.another_fork_hook_may_wait_for_a_request,
]
ROBOTS = [
    scenarios.a_fork_while_steps_load_inherits_no_lock,
    scenarios.a_child_that_exits_leaves_the_wave_and_the_worker,
    scenarios.a_child_cannot_continue_the_loop,
    scenarios.a_child_that_leaves_a_handler_exits,
    scenarios.a_handler_can_terminate_its_processes,
    scenarios.children_run_a_worker_of_the_parent,
    scenarios.a_child_leaves_robocorp_inputs_and_outputs,
]
FURTHER = [pytest.param(each, marks=pytest.mark.full) for each in (*CONNECTIONS[1:], ROBOTS[0], *ROBOTS[2:])]


@pytest.fixture(autouse=True)
def importable_support(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(REPOSITORY / "tests"))


@pytest.mark.parametrize("scenario", [CONNECTIONS[0], ROBOTS[1], *FURTHER])
def test_fork(scenario, queue):
    run(sys.executable, scenarios.__file__, scenario.__name__, queue.name)


@pytest.mark.parametrize("scenario", CONNECTIONS + OPENSSL)
@pytest.mark.full
def test_fork_with_tls(scenario, tls_server):
    settings = {"ACTA_URL": tls_server.url, "SSL_CERT_FILE": str(tls_server.certificate)}
    run(sys.executable, scenarios.__file__, scenario.__name__, "q", **settings)
