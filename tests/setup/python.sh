# shellcheck shell=bash
# The checks of the Python client, and their virtual environment under the target folder.

# Usage: ensure_python_extras test|dev. The second has the linters and everything else.
ensure_python_extras() {
    local wanted
    python_client=${target:?}/tools/python-client
    export ACTA_TEST_ORCHESTRATOR=$target/debug/orchestrator
    require OpenSSL openssl command -v openssl
    # The install is editable, so it depends on the checkout's path as well as on the dependencies.
    wanted=$(cksum "$PWD/clients/python/pyproject.toml")
    if [ "$(cat "$python_client/installed" 2>/dev/null)" != "$wanted" ] || ! "$python_client/bin/python" -c '' 2>/dev/null; then
        require "Python, version 3.10 or later" python3-venv \
            python3 -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 10))'
        python3 -m venv --clear "$python_client"
        echo "$wanted" >"$python_client/installed"
    fi
    if [ ! -e "$python_client/installed-$1" ]; then
        say "preparing the Python client"
        "$python_client/bin/python" -m pip install --quiet --disable-pip-version-check \
            --editable "./clients/python[robocorp,$1]"
        touch "$python_client/installed-$1"
    fi
}

ensure_python_client() { ensure_python_extras dev; }

lint_python() {
    local python=$python_client/bin/python config=clients/python/pyproject.toml
    local ruff=(--no-cache --config "$config" --config 'extend-exclude = ["target", "*.md"]')
    "$python" -m ruff check "${ruff[@]}" . &&
        "$python" -m ruff format --check "${ruff[@]}" . &&
        "$python_client/bin/lint-imports" --no-cache --no-logo "$config" &&
        "$python" -m mypy --config-file "$config" --cache-dir "$python_client/mypy-cache" clients/python/src &&
        MYPYPATH=tests "$python" -m mypy --strict --follow-imports=silent --implicit-reexport --untyped-calls-exclude=support \
            --cache-dir "$python_client/mypy-cache-benches" benches/round_trips.py benches/trips tests/support/postgres_proxy.py
}

# Usage: test_python_client MARKERS. Needs the debug binary and PostgreSQL, and MariaDB for the marker `full`.
test_python_client() { "$python_client/bin/python" -m pytest --quiet -m "$1 and not long" clients/python; }
