# shellcheck shell=bash
# Limits the tests to the programs that their tier has asked for, so that they also pass on a machine without the others.

# What every Linux system has.
base_programs="[ awk base64 basename bash cat chgrp chmod chown cksum cmp comm cp cut date dd df diff dirname du echo env
    expr false find flock fold getconf getent grep gzip head hostname id install ipcrm ldd ln locale ls md5sum mkdir mkfifo
    mktemp mv nice nohup nproc od paste printenv printf prlimit pwd readlink realpath rm rmdir script sed seq setpriv setsid
    sh sha256sum sleep sort split stat stty sync tac tail tar tee test timeout touch tr true truncate tty uname uniq wc
    whoami xargs yes"
# Rust and the C compiler, with the linkers and wrappers that a developer's settings may name.
compilers="cargo cargo-clippy cargo-fmt cargo-nextest clippy-driver rustc rustdoc rustfmt ar as cc gcc ld ranlib
    clang ld.lld ld.mold mold sccache"

# Runs a command with the machine's own PATH, and the folders in which Debian keeps servers.
on_machine() { PATH=${machine_path:-$PATH}:/usr/sbin:/usr/libexec:/usr/local/sbin "$@"; }

# Replaces the PATH with a new folder that has only the base programs and the compilers.
limit_path() {
    local folder
    # The toolchain comes first, because rustup's proxies would add their own folder to the PATH.
    machine_path=${machine_path:-$(rustc --print sysroot)/bin:$PATH}
    folder=$(mktemp -d "${TMPDIR:-/tmp}/acta-programs-XXXXXX")
    # Database servers run as other users.
    chmod 755 "$folder"
    # The folder is removed when this shell and its descendants have closed the pipe.
    # shellcheck disable=SC2034 # The descriptor only has to stay open.
    exec {programs_in_use}> >(
        trap '' INT TERM HUP
        exec >/dev/null 2>&1
        cat
        rm -rf "$folder"
    )
    programs=$folder/bin
    mkdir -m 755 "$programs"
    # shellcheck disable=SC2086
    expose $base_programs $compilers
    PATH=$programs
    unset PYTHONPATH NODE_PATH
    # The tests' own launchers then look nowhere else.
    export ACTA_TEST_ONLY_PATH=1
}

# Puts programs, given by name or by path, on the limited PATH. It skips those that the machine lacks.
expose() {
    local name path paths=()
    for name in "$@"; do
        if path=$(on_machine type -P "$name"); then paths+=("$path"); fi
    done
    [ -z "${programs:-}" ] || [ ${#paths[@]} -eq 0 ] || ln -sf "${paths[@]}" "$programs"
}

# Usage: require_programs "PACKAGES" PROGRAM... Installs the packages if a program is missing, and exposes the programs.
require_programs() {
    require "${*:2}" "$1" type -P "${@:2}"
    expose "${@:2}"
}

# Python without any of the machine's packages: the folder of the programs becomes an empty virtual environment.
# ACTA_BASE_PYTHON names another interpreter than the one on the PATH.
ensure_python() {
    local python=${ACTA_BASE_PYTHON:-python3}
    require "Python, version 3.10 or later" python3-venv \
        "$python" -c 'import ensurepip, sqlite3, sys; sys.exit(sys.version_info < (3, 10))'
    [ -n "${programs:-}" ] && [ ! -e "$programs/python3" ] || return 0
    on_machine "$python" -m venv --without-pip "$programs/.."
    # Debian has no `python`.
    ln -sf "$(realpath "$programs/python3")" "$programs/python3"
    rm "$programs/python"
}

has_node() { npm --version && node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'; }

ensure_node() {
    local node
    # Debian's and Ubuntu's packages are too old to install.
    if ! on_machine has_node >/dev/null 2>&1; then
        echo "error: no Node.js, version 26 or later, with npm; install it from nodejs.org or with a version manager" >&2
        exit 2
    fi
    # A version manager's shims need the machine's PATH, so these are the programs behind them.
    node=$(on_machine node -p process.execPath)
    expose npm npx
    expose "$node" "${node%/*}/npm" "${node%/*}/npx"
}

# Node.js also looks for a package in every folder above the importer. This blocks the packages of those folders, such as
# the later tiers' in the repository's root, for the programs in the given one.
hide_outer_node_packages() {
    local blockers=$PWD/$1/node_modules folder=$PWD/$1 manifest name
    while [ -n "$folder" ]; do
        folder=${folder%/*}
        for manifest in "$folder"/node_modules/{,@*/}*/package.json; do
            name=${manifest#"$folder"/node_modules/}
            if [ -e "$manifest" ] && [ ! -e "$blockers/$name" ]; then
                mkdir -p "$blockers/${name%/*}"
                echo '{"exports": {}}' >"$blockers/$name"
            fi
        done
    done
}
