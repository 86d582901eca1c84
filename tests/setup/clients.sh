# shellcheck shell=bash
# The checks of the TypeScript client, and the scenarios that it shares with the Python client.

ensure_typescript_client() {
    require "Node.js, version 20 or later, with npm" "nodejs npm" has_node_20
    # Its tests use a SQLite driver, which is compiled if no build can be downloaded.
    require "C++ compiler and make" "g++ make" sh -c 'command -v c++ && command -v make'
    if [ clients/typescript/package-lock.json -nt clients/typescript/node_modules/.package-lock.json ]; then
        say "installing the TypeScript client's packages"
        # Optimising the driver would take longer than the tests that use it.
        CFLAGS=-O0 CXXFLAGS=-O0 npm ci --prefix clients/typescript --loglevel=error --no-audit --no-fund
    fi
}

run_typescript_script() { npm run --prefix clients/typescript --silent "$1"; }

# Needs both clients, the debug binary and PostgreSQL.
test_both_clients() {
    npm run --prefix clients/typescript --silent build -- --noCheck &&
        "${python_client:?}/bin/python" -m pytest --quiet tests/clients
}

# Installs each client's package into clean environments, and runs its guide and its example.
test_client_packages() {
    require git git command -v git
    "$python_client/bin/python" -m pytest --quiet -m long clients/python &&
        npm run --prefix clients/typescript --silent test:install
}
