# shellcheck shell=bash
# The tests in tests/frameworks, which run the recipes of docs/guides/frameworks.md.

ensure_frameworks() {
    local folder=${target:?}/tools/frameworks
    ensure_postgres
    ensure_typescript_client
    # The install is editable, so it depends on the checkout's path as well as on the dependencies.
    python_stamp=$(cksum "$PWD/clients/python/pyproject.toml" tests/frameworks/requirements.txt) \
        ensure_python_packages "$target/tools/frameworks-python" --editable ./clients/python --requirement tests/frameworks/requirements.txt
    if [ tests/frameworks/package-lock.json -nt "$folder/node_modules/.package-lock.json" ]; then
        say "installing the frameworks' npm packages"
        mkdir -p "$folder"
        cp tests/frameworks/package{,-lock}.json "$folder"
        # Prisma's script would download an engine that only its migrations use.
        npm ci --prefix "$folder" --ignore-scripts --loglevel=error --no-audit --no-fund
    fi
}

# Needs ensure_frameworks and the debug binary.
test_frameworks() {
    npm run --prefix clients/typescript --silent build -- --noCheck
    ACTA_TEST_ORCHESTRATOR=$target/debug/orchestrator ACTA_TEST_FRAMEWORKS=$target/tools/frameworks/node_modules \
        "$target/tools/frameworks-python/bin/python" -m pytest --quiet tests/frameworks
}
