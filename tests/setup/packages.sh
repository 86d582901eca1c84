# shellcheck shell=bash
# The release packages, the lints of scripts and workflows, and the dependency policy.

ensure_binutils() { require_programs binutils readelf objdump strip; }

# Usage: test_packages [BINARY]. With a binary, packages it under the target directory; without, builds dist/.
# Needs ensure_python_client, ensure_browser and ensure_binutils.
test_packages() {
    local python=${python_client:?}/bin/python out=dist
    [ $# -eq 0 ] || out=$(realpath -m "${CARGO_TARGET_DIR:-target}/tmp/dist")
    lint_packaging &&
        ./package --out "$out" ${1:+--binary "$1"} &&
        env ACTA_TEST_DIST="$out" ${1:+ACTA_TEST_PREBUILT=1} "$python" -m pytest --quiet tests/packages
}

lint_packaging() {
    local python=${python_client:?}/bin/python ruff=(--no-cache --config clients/python/pyproject.toml package packaging tests/packages)
    "$python" -m ruff check "${ruff[@]}" &&
        "$python" -m ruff format --check "${ruff[@]}" &&
        "$python" -m mypy --strict --cache-dir "$python_client/mypy-cache" packaging/acta_packaging &&
        node_modules/.bin/eslint packaging/npm
}

# The hosted workflows, and the scripts that run the tests.
check_scripts() {
    local path=$PATH folder
    require_programs git git
    expose actionlint shellcheck
    if ! type -P actionlint shellcheck >/dev/null; then
        folder=$(conda_environment workflow-lints actionlint shellcheck) || return
        path=$folder/bin:$PATH
    fi
    # A planted fault that no longer applies tests nothing.
    git apply --check tests/planted/*.patch || return
    PATH=$path actionlint .github/workflows/*.yml && PATH=$path shellcheck test .ci/run site/build tests/setup/*.sh tests/upgrade/build
}

# Licences, bans and sources. Advisories are left out, because their result changes without any commit.
check_dependencies() {
    local path=$PATH folder
    expose cargo-deny
    if ! cargo deny --version >/dev/null 2>&1; then
        if has_micromamba; then
            folder=$(conda_environment deny cargo-deny) || return
            path=$PATH:$folder/bin
        else
            ensure_cargo_tool deny || return
            path=$PATH
        fi
    fi
    PATH=$path cargo deny --locked --log-level error check bans licenses sources
}
