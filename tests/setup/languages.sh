# shellcheck shell=bash
# Installs the drivers for the documentation's examples under the target directory: psycopg (Python) and pg (Node.js).

has_node() { npm --version && node -e 'process.exit(parseInt(process.versions.node) < 18 ? 1 : 0)'; }

ensure_languages() {
    local tools=${CARGO_TARGET_DIR:-target}/tools
    mkdir -p "$tools/node"
    tools=$(cd "$tools" && pwd)
    if ! "$tools/python/bin/python" -c 'import psycopg' 2>/dev/null; then
        require "Python, version 3.9 or later" python3-venv \
            python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 9))'
        say "preparing Python"
        # Recreate the environment, because its interpreter may no longer exist.
        python3 -m venv --clear "$tools/python"
        "$tools/python/bin/pip" install --quiet --disable-pip-version-check 'psycopg[binary]>=3.1,<4'
    fi
    require "Node.js, version 18 or later, with npm" "nodejs npm" has_node
    if [ ! -d "$tools/node/node_modules/pg" ]; then
        say "preparing Node.js"
        npm install --silent --no-audit --no-fund --prefix "$tools/node" 'pg@^8'
    fi
    export ACTA_TEST_PYTHON=$tools/python/bin/python ACTA_TEST_NODE=$tools/node
}
