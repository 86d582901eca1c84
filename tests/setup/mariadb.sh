# shellcheck shell=bash
# A disposable MariaDB server shared by all test binaries.

ensure_mariadb() { require_programs mariadb-server mariadbd mariadb-install-db; }

# The real path of one of the server's programs, from which it finds its other files.
mariadb_program() { realpath "$(type -P "$1")"; }

# MariaDB refuses to run as root.
as_mysql() {
    if [ "$(id -u)" = 0 ]; then
        setpriv --reuid="$(id -u mysql 2>/dev/null || id -u nobody)" --clear-groups -- "$@"
    else
        "$@"
    fi
}

# Starts the server, in memory if there is room, and exports ACTA_TEST_MYSQL; `stop_mariadb` stops it.
start_mariadb() {
    local place=${TMPDIR:-/tmp} port attempt pid
    if [ "$(df --output=avail -k /dev/shm 2>/dev/null | tail -n 1)" -gt 2000000 ] 2>/dev/null; then
        place=/dev/shm
    fi
    mariadb=$(mktemp -d "$place/acta-test-XXXXXX")
    chmod 755 "$mariadb"
    [ "$(id -u)" != 0 ] || chown "$(id -u mysql 2>/dev/null || id -u nobody)" "$mariadb"
    # A private TMPDIR avoids collisions with servers that start concurrently.
    TMPDIR=$mariadb as_mysql "$(mariadb_program mariadb-install-db)" --no-defaults --auth-root-authentication-method=normal --skip-test-db \
        --datadir="$mariadb/data" >"$mariadb/install.log" 2>&1
    watch_mariadb
    for attempt in 1 2 3 4 5; do
        port=$((20000 + RANDOM % 12000))
        # The server must not inherit the watchdog's pipe.
        TMPDIR=$mariadb as_mysql "$(mariadb_program mariadbd)" --no-defaults --datadir="$mariadb/data" --port=$port --bind-address=127.0.0.1 \
            --socket="$mariadb/socket" --pid-file="$mariadb/pid" --log-error="$mariadb/log.err" --skip-name-resolve \
            --performance-schema=OFF --innodb-buffer-pool-size=64M --innodb-flush-log-at-trx-commit=2 \
            --max-connections=300 --skip-log-bin </dev/null >/dev/null 2>&1 {watched_mariadb}>&- &
        pid=$!
        for _ in $(seq 600); do
            # If the port is taken, the server exits and the loop tries another.
            kill -0 "$pid" 2>/dev/null || break
            if [ -S "$mariadb/socket" ] && grep -q "ready for connections" "$mariadb/log.err" 2>/dev/null; then
                export ACTA_TEST_MYSQL=mysql://root@127.0.0.1:$port/mysql
                return
            fi
            sleep 0.1
        done
        echo "port $port, attempt $attempt: the server did not start" >&2
    done
    tail -n 20 "$mariadb/log.err" >&2
    exit 2
}

# Starts a watchdog that stops the server when this shell's pipe closes, even if the shell is killed. The server must
# not inherit the pipe.
watch_mariadb() {
    exec {watched_mariadb}> >(
        trap '' INT TERM HUP
        exec >/dev/null 2>&1
        cat
        stop_mariadb
    )
}

stop_mariadb() {
    local pid
    [ -n "${mariadb:-}" ] || return 0
    pid=$(cat "$mariadb/pid" 2>/dev/null || true)
    if [ -n "$pid" ]; then
        kill -KILL "$pid" 2>/dev/null || true
        while kill -0 "$pid" 2>/dev/null; do sleep 0.05; done
    fi
    rm -rf "$mariadb"
}
