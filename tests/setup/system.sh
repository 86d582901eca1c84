# shellcheck shell=bash
# The whole-system test in tests/system.

# Usage: test_system BINARY [PYTEST ARGUMENTS]. Needs ensure_python_client, and an installed PostgreSQL.
test_system() {
    ACTA_TEST_ORCHESTRATOR=$(realpath "$1") "${python_client:?}/bin/python" -m pytest --quiet tests/system "${@:2}"
}

ensure_patroni() {
    local base_python=python3
    patroni=${target:?}/tools/patroni
    require_programs etcd-server etcd
    # Root runs Patroni as another user, who may have no access to root's own Python.
    [ "$(id -u)" != 0 ] || base_python=/usr/bin/python3
    require "Python with venv" python3-venv "$base_python" -c 'import ensurepip'
    ensure_python_packages "$patroni" 'patroni[etcd3,psycopg3]==4.1.6'
}

# Usage: test_failover BINARY. The whole system, and then each kind of worker, on a Patroni cluster that loses its primary.
test_failover() {
    ensure_patroni
    ensure_typescript_client
    require_programs nginx-light nginx
    ACTA_TEST_PATRONI=$patroni test_system "$1"
    npm run --prefix clients/typescript --silent build -- --noCheck
    ACTA_TEST_PATRONI=$patroni ACTA_TEST_ORCHESTRATOR=$1 "$python_client/bin/python" -m pytest --quiet -n0 tests/clients -k failover
}
