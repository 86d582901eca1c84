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
