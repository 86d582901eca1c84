# shellcheck shell=bash
# The tools and servers that several kinds of test share.

# What the stages of ./test need. They must not install packages themselves, because they run side by side.
ensure_quick_tools() { ensure_shared_tools test; }

# Usage: ensure_shared_tools test|dev. The argument is the Python client's extra.
ensure_shared_tools() {
    ensure_postgres
    require_programs "curl jq openssl" curl jq openssl
    ensure_python_extra "$1"
    ensure_typescript_client
    # The documentation's examples use the database drivers of the clients' tests.
    export ACTA_TEST_PYTHON=${python_client:?}/bin/python ACTA_TEST_NODE=$PWD/clients/typescript/node_modules
}

ensure_rust_test_tools() {
    ensure_shared_tools dev
    ensure_pgbouncer
    ensure_mariadb
    require_programs prometheus promtool
}

# What the stages of ./test full need.
ensure_tools() {
    ensure_rust_test_tools
    ensure_browser
    ensure_binutils
    ensure_manual_tools
    ensure_openapi_tools
    ensure_import_linter
}

# Usage: start_databases postgres [mariadb]. They stop when the calling shell exits.
start_databases() {
    local kind
    trap 'stop_postgres; stop_mariadb' EXIT
    for kind in "$@"; do
        "start_$kind"
    done
}

prepare() {
    ensure_rust_test_tools
    start_databases postgres mariadb
}
