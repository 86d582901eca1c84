# shellcheck shell=bash
# The rehearsal of an upgrade in tests/upgrade. Both functions need ensure_python_client.

# Usage: test_upgrade BINARY [PYTEST ARGUMENTS]. Needs an installed PostgreSQL, and prepare for test_clients.py.
test_upgrade() {
    local previous next
    require_programs "git perl" git perl
    ensure_typescript_client
    previous=$(tests/upgrade/build previous)
    next=$(tests/upgrade/build next)
    ACTA_TEST_PREVIOUS=$previous ACTA_TEST_CURRENT=$(realpath "$1") ACTA_TEST_NEXT=$next \
        "${python_client:?}/bin/python" -m pytest --quiet tests/upgrade "${@:2}"
}

# Usage: test_previous_clients BINARY. Needs prepare.
test_previous_clients() {
    require_programs git git
    ACTA_TEST_CURRENT=$(realpath "$1") "$python_client/bin/python" -m pytest --quiet tests/upgrade/test_clients.py
}
