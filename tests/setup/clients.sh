# shellcheck shell=bash
# The checks of the TypeScript client, and the scenarios that it shares with the Python client.

ensure_typescript_client() {
    ensure_node
    # One of its tests needs Python to make a datagram socket.
    ensure_python
    if [ clients/typescript/package-lock.json -nt clients/typescript/node_modules/.package-lock.json ]; then
        say "installing the TypeScript client's packages"
        # better-sqlite3 comes compiled, but npm would still run node-gyp for it, which may download headers.
        npm ci --prefix clients/typescript --ignore-scripts --loglevel=error --no-audit --no-fund
    fi
    hide_outer_node_packages clients
}

# Programs that read the OpenAPI document. Their dependencies stay out of the client's environment.
ensure_openapi_tools() {
    local folder=${target:?}/tools/openapi
    ensure_python_packages "$folder" openapi-python-client==0.29.1 openapi-spec-validator==0.9.0
    expose "$folder"/bin/{openapi-python-client,openapi-spec-validator}
}

run_typescript_script() { npm run --prefix clients/typescript --silent "$1"; }

# Needs both clients, the debug binary and PostgreSQL.
test_both_clients() {
    # These have their own parts of ./test long.
    local slow=(--ignore=tests/clients/test_{neighbours,bad_robots,interruptions,recovery,bank,costs,programs,private_servers}.py)
    require_programs nginx-light nginx
    npm run --prefix clients/typescript --silent build -- --noCheck &&
        "${python_client:?}/bin/python" -m pytest --quiet "${slow[@]}" tests/clients
}

# Installs each client's package into clean environments, and runs its guide and its example.
test_client_packages() {
    require_programs git git
    "$python_client/bin/python" -m pytest --quiet -m long clients/python &&
        npm run --prefix clients/typescript --silent test:install
}
