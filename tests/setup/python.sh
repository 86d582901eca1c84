# shellcheck shell=bash
# The checks of the Python client, and their virtual environment under the target folder.

ensure_python_client() {
    local wanted
    python_client=${target:?}/tools/python-client
    export ACTA_TEST_ORCHESTRATOR=$target/debug/orchestrator
    require OpenSSL openssl command -v openssl
    # The install is editable, so it depends on the checkout's path as well as on the dependencies.
    wanted=$(cksum "$PWD/clients/python/pyproject.toml")
    if [ "$(cat "$python_client/installed" 2>/dev/null)" != "$wanted" ] || ! "$python_client/bin/python" -c '' 2>/dev/null; then
        require "Python, version 3.10 or later" python3-venv \
            python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 10))'
        say "preparing the Python client"
        python3 -m venv --clear "$python_client" &&
            "$python_client/bin/python" -m pip install --quiet --disable-pip-version-check \
                --editable './clients/python[robocorp,dev]' &&
            echo "$wanted" >"$python_client/installed"
    fi
}

# Needs ensure_python_client, the debug binary, PostgreSQL and MariaDB.
test_python_client() {
    local python=$python_client/bin/python config=clients/python/pyproject.toml
    local ruff=(--no-cache --config "$config" --config 'extend-exclude = ["target", "*.md"]')
    "$python" -m ruff check "${ruff[@]}" . &&
        "$python" -m ruff format --check "${ruff[@]}" . &&
        "$python" -m mypy --config-file "$config" --cache-dir "$python_client/mypy-cache" clients/python/src &&
        "$python" -m pytest --quiet clients/python
}
