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

# Installs the standard library of a target, unless the compiler has it.
ensure_target() { [ -d "$(rustc --print target-libdir --target "$1")" ] || on_machine rustup target add "$1"; }

# Type-checks for a target. The build scripts of C dependencies are overridden, so no C toolchain is needed.
check_target() (
    say "$1"
    ensure_target "$1"
    ring=$(cargo pkgid ring | sed 's/.*@//; s/\./_/g')
    cargo check --quiet --target "$1" --package acta --package orchestrator \
        --config "target.$1.ring_core_${ring}_.rustc-cfg=[]" \
        --config "target.$1.sqlite3.rustc-env.OUT_DIR='$(sqlite_bindings)'"
)

# Prints a folder with the bindings that the build script of libsqlite3-sys would have copied.
sqlite_bindings() {
    local folder manifest
    folder=$(realpath -m "${CARGO_TARGET_DIR:-target}/tools/sqlite")
    manifest=$(cargo metadata --quiet --format-version 1 | grep -o '[^"]*/libsqlite3-sys-[^/"]*/Cargo.toml' | head -n 1)
    mkdir -p "$folder"
    cp -p "$(dirname "$manifest")/sqlite3/bindgen_bundled_version.rs" "$folder/bindgen.rs"
    echo "$folder"
}
