# shellcheck shell=bash
# A disposable PostgreSQL server shared by all test binaries.

oldest=14

# Prints the binary directory of the newest supported PostgreSQL installation.
postgres_binaries() {
    local folder version
    for folder in $(printf '%s\n' /usr/lib/postgresql/*/bin | sort -t/ -k5 -n -r) $(tr ':' ' ' <<<"$PATH"); do
        [[ -x $folder/initdb && -x $folder/postgres ]] || continue
        version=$("$folder/postgres" --version 2>/dev/null | grep -o '[0-9]*' | head -n 1)
        [ "${version:-0}" -lt "$oldest" ] || { echo "$folder" && return; }
    done
    return 1
}

# Exposes the programs in `postgres_folder`, which is by default the machine's installation.
ensure_postgres() {
    if [ -z "${postgres_folder:-}" ]; then
        require "PostgreSQL server, version $oldest or later" postgresql postgres_binaries
        postgres_folder=$(on_machine postgres_binaries)
    fi
    expose "$postgres_folder"/{initdb,postgres,psql,pg_*}
}

ensure_pgbouncer() { require_programs pgbouncer pgbouncer; }

# PostgreSQL refuses to run as root.
as_postgres() {
    if [ "$(id -u)" = 0 ]; then
        setpriv --reuid="$(id -u postgres 2>/dev/null || id -u nobody)" --clear-groups -- "$@"
    else
        "$@"
    fi
}

# Starts the server, in memory if there is room, and exports ACTA_TEST_POSTGRES; `stop_postgres` stops it.
start_postgres() {
    local binaries=$postgres_folder place=${TMPDIR:-/tmp} port attempt
    if [ "$(df --output=avail -k /dev/shm 2>/dev/null | tail -n 1)" -gt 2000000 ] 2>/dev/null; then
        place=/dev/shm
    fi
    server=$(mktemp -d "$place/acta-test-XXXXXX")
    chmod 755 "$server"
    [ "$(id -u)" != 0 ] || chown "$(id -u postgres 2>/dev/null || id -u nobody)" "$server"
    as_postgres "$binaries/initdb" --auth=trust --username=postgres --encoding=UTF8 --locale=C --no-sync \
        -D "$server/data" >"$server/initdb.log"
    for attempt in 1 2 3 4 5; do
        port=$((20000 + RANDOM % 12000))
        # If the port is taken, the loop tries another.
        if as_postgres "$binaries/pg_ctl" -D "$server/data" -l "$server/data/log" -w -s start -o "-p $port \
            -c listen_addresses=127.0.0.1 -c unix_socket_directories=$server -c max_connections=300" </dev/null; then
            export ACTA_TEST_POSTGRES=postgres://postgres@127.0.0.1:$port/postgres
            watch_postgres
            return
        fi
        echo "port $port, attempt $attempt: the server did not start" >&2
    done
    tail -n 20 "$server/data/log" >&2
    exit 2
}

# Starts a watchdog that stops the server when this shell's pipe closes, even if the shell is killed. The server must
# not inherit the pipe.
watch_postgres() {
    # shellcheck disable=SC2034 # The descriptor only has to stay open.
    exec {watched}> >(
        trap '' INT TERM HUP
        exec >/dev/null 2>&1
        cat
        stop_postgres
    )
}

stop_postgres() {
    local pid
    [ -n "${server:-}" ] || return 0
    pid=$(head -n 1 "$server/data/postmaster.pid" 2>/dev/null || true)
    if [ -n "$pid" ]; then
        kill -QUIT "$pid" 2>/dev/null || true
        while kill -0 "$pid" 2>/dev/null; do sleep 0.05; done
    fi
    rm -rf "$server"
}
