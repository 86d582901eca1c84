# shellcheck shell=bash
# The rehearsal of an upgrade in tests/upgrade.

# Usage: test_upgrade BINARY [PYTEST ARGUMENTS]. Needs ensure_python_client, and an installed PostgreSQL.
test_upgrade() {
    local previous next
    require "git and Perl" "git perl" sh -c 'command -v git && command -v perl'
    previous=$(tests/upgrade/build previous)
    next=$(tests/upgrade/build next)
    ACTA_TEST_PREVIOUS=$previous ACTA_TEST_CURRENT=$(realpath "$1") ACTA_TEST_NEXT=$next \
        "$python_client/bin/python" -m pytest --quiet tests/upgrade "${@:2}"
}
