# shellcheck shell=bash
# Builds and checks the workspace. Always all of it with all features, so that nothing is built twice.

# Arguments go to cargo. The examples bring in the features of the dev-dependencies, as the tests do.
build_workspace() { cargo build --workspace --all-features --bins --examples "$@"; }

# Usage: require_component SUBCOMMAND COMPONENT
require_component() {
    cargo "$1" --version >/dev/null 2>&1 && return
    echo "error: no cargo $1; install it from your system, or run: rustup component add $2" >&2
    exit 2
}

# Builds a cargo subcommand into the target directory, unless it is installed.
ensure_cargo_tool() {
    expose "${target:?}/tools/bin/cargo-$1"
    expose "cargo-$1"
    cargo "$1" --version >/dev/null 2>&1 && return
    on_machine cargo install --locked --root "$target/tools" "cargo-$1"
    expose "$target/tools/bin/cargo-$1"
}

# Compares the public API of each library crate with each release that has the crate.
check_compatibility() {
    local check=(cargo semver-checks --release-type minor --all-features -p acta-core -p acta-store -p acta)
    ensure_cargo_tool semver-checks
    require_programs git git
    # One build directory, so that the documentation builds share their dependencies.
    export CARGO_BUILD_BUILD_DIR=$target/compat
    "${check[@]}" --baseline-rev 2d09d3a
    "${check[@]}" --baseline-rev 9c48f7e -p acta-ops -p acta-server
    "${check[@]}" --baseline-rev 1e9f768 -p acta-ops -p acta-server
    "${check[@]}" --baseline-rev b9f4055 -p acta-ops -p acta-server
    "${check[@]}" --baseline-rev 3b227ad -p acta-ops -p acta-server
}
