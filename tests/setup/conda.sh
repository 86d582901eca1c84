# shellcheck shell=bash
# Programs from conda-forge, such as the newest PostgreSQL.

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
