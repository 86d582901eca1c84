# shellcheck shell=bash
# Programs from conda-forge: the newest PostgreSQL, and Rust's standard library for other platforms.

has_micromamba() { on_machine command -v micromamba >/dev/null; }

# `conda_environment NAME PACKAGE...` installs the packages under the target directory, and prints their folder.
conda_environment() {
    local folder
    folder=$(realpath -m "${CARGO_TARGET_DIR:-target}/tools/$1")
    if [ ! -d "$folder/bin" ]; then
        has_micromamba || { echo "error: install micromamba, which is needed to fetch ${*:2}" >&2 && exit 2; }
        on_machine micromamba create --quiet --yes --prefix "$folder" --channel conda-forge "${@:2}" >&2 || exit 2
    fi
    echo "$folder"
}

# Type-checks for a target. The build scripts of C dependencies are overridden, so no C toolchain is needed.
check_target() (
    say "$1"
    if [ ! -d "$(rustc --print target-libdir --target "$1")" ]; then
        folder=$(conda_environment "$1" "rust-std-$1>=1.100" rust)
        PATH=$folder/bin:$PATH
    fi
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
