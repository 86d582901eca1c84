# shellcheck shell=bash
# The whole-system test in tests/system.

# Usage: test_system BINARY [PYTEST ARGUMENTS]. Needs ensure_python_client, and an installed PostgreSQL.
test_system() {
    local python=${python_client:?}/bin/python ruff=(--no-cache --config clients/python/pyproject.toml tests/system)
    "$python" -m ruff check "${ruff[@]}" &&
        "$python" -m ruff format --check "${ruff[@]}" &&
        ACTA_TEST_ORCHESTRATOR=$(realpath "$1") "$python" -m pytest --quiet tests/system "${@:2}"
}

ensure_patroni() {
    local python=python3 wanted='patroni[etcd3,psycopg3]==4.1.6'
    patroni=${target:?}/tools/patroni
    require etcd etcd-server command -v etcd
    if [ "$(cat "$patroni/installed" 2>/dev/null)" != "$wanted" ] || ! "$patroni/bin/python" -c '' 2>/dev/null; then
        # Root runs Patroni as another user, who may have no access to root's own Python.
        [ "$(id -u)" != 0 ] || python=/usr/bin/python3
        require "Python with venv" python3-venv "$python" -c 'import ensurepip'
        say "installing Patroni"
        "$python" -m venv --clear "$patroni" &&
            "$patroni/bin/python" -m pip install --quiet --disable-pip-version-check "$wanted" &&
            echo "$wanted" >"$patroni/installed"
    fi
}

# Like test_system, on a Patroni cluster that loses its primary.
test_failover() {
    ensure_patroni && ACTA_TEST_PATRONI=$patroni test_system "$@"
}
