# shellcheck shell=bash
# The tools and servers that several kinds of test share.

ensure_rust_test_tools() {
    ensure_postgres
    ensure_pgbouncer
    ensure_mariadb
    ensure_languages
    require "curl, jq and openssl" "curl jq openssl" sh -c 'command -v curl && command -v jq && command -v openssl'
    require "promtool" prometheus command -v promtool
    require "prlimit" util-linux command -v prlimit
}

# Everything that the stages of ./test need. They must not install packages themselves, because they run side by side.
ensure_tools() {
    ensure_rust_test_tools
    ensure_browser
    ensure_python_client
    ensure_typescript_client
    ensure_binutils
    ensure_libreoffice
    ensure_manual_tools
}

# They stop when the calling shell exits.
start_databases() {
    trap 'stop_postgres; stop_mariadb' EXIT
    start_postgres
    start_mariadb
}

prepare() {
    ensure_rust_test_tools
    start_databases
}

prepare_clients() {
    ensure_python_client
    ensure_typescript_client
    prepare
}
