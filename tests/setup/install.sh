# shellcheck shell=bash
# Installs Debian or Ubuntu packages if permitted, without starting services or changing existing configuration.

# Whether this process may install packages.
may_install() {
    command -v apt-get >/dev/null 2>&1 && { [ "$(id -u)" = 0 ] || sudo -n true 2>/dev/null; }
}

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi; }

install_quietly() {
    local policy=/usr/sbin/policy-rc.d clusters=/etc/postgresql-common/createcluster.conf made=() status=0
    # Debian consults policy-rc.d before starting a service. Exit status 101 forbids the start.
    if [ ! -e "$policy" ]; then
        printf '#!/bin/sh\nexit 101\n' | as_root tee "$policy" >/dev/null && as_root chmod 755 "$policy"
        made+=("$policy")
    fi
    # Stop the PostgreSQL package from creating a default cluster.
    if [ ! -e "$clusters" ]; then
        as_root mkdir -p "$(dirname "$clusters")"
        echo 'create_main_cluster = false' | as_root tee "$clusters" >/dev/null
    fi
    if [ -z "${has_package_lists:-}" ] && as_root apt-get update -qq; then
        has_package_lists=1
    fi
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends \
        -o Dpkg::Options::=--force-confold "$@" >/dev/null || status=$?
    [ ${#made[@]} -eq 0 ] || as_root rm -f "${made[@]}"
    return "$status"
}

# Installs packages unless a check succeeds: `require "<description>" "<packages>" <check command>`.
require() {
    local what=$1 packages=$2
    shift 2
    on_machine "$@" >/dev/null 2>&1 && return
    if on_machine may_install; then
        say "installing $what"
        # shellcheck disable=SC2086
        on_machine install_quietly $packages && on_machine "$@" >/dev/null 2>&1 && return
    fi
    echo "error: no $what; on Debian or Ubuntu: apt-get install $packages" >&2
    exit 2
}
