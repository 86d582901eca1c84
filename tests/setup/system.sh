# shellcheck shell=bash
# The whole-system test in tests/system.

# Usage: test_system BINARY [PYTEST ARGUMENTS]. Needs ensure_python_client, and an installed PostgreSQL.
test_system() {
    local python=${python_client:?}/bin/python ruff=(--no-cache --config clients/python/pyproject.toml tests/system)
    "$python" -m ruff check "${ruff[@]}" &&
        "$python" -m ruff format --check "${ruff[@]}" &&
        ACTA_TEST_ORCHESTRATOR=$(realpath "$1") "$python" -m pytest --quiet tests/system "${@:2}"
}
