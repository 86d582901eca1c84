# shellcheck shell=bash
# Runs and times named stages. A stage is the call `KIND NAME`, where KIND is the function `stage` or `long_part`.
#
# Never call these functions in a condition or before `&&` or `||`: bash would then ignore `set -e` inside the stages.

begin_run() {
    logs=$(mktemp -d "${TMPDIR:-/tmp}/acta-stages-XXXXXX")
    : >"$logs/results"
    # A test runner catches the interrupt and exits, after which bash would go on to the next stage.
    trap 'exit 130' INT
}

clock() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

# Usage: run_in_turn KIND NAME... Records each result, and goes on after a failure.
run_in_turn() {
    local name started status result
    for name in "${@:2}"; do
        say "$name"
        started=$SECONDS
        set +e
        (
            set -e
            "$1" "$name"
        )
        status=$?
        set -e
        if [ $status -eq 0 ]; then result=passed; else result=FAILED; fi
        printf '%-18s %6s  %s\n' "$name" "$(clock $((SECONDS - started)))" $result | tee -a "$logs/results"
    done
}

# Usage: run_side_by_side KIND "NAME..." "NAME..." Each argument is a list of stages that run in turn.
run_side_by_side() {
    local list pid pids=()
    for list in "${@:2}"; do
        run_buffered "$1" "$list" &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do
        wait "$pid"
    done
}

# Prints each stage's output in one piece, when the stage has ended.
run_buffered() {
    local name
    # A background job starts with SIGINT ignored, and the tests would inherit that.
    trap 'exit 130' INT
    for name in $2; do
        flock "$logs/results" echo "started $name; its output is in $logs/$name.log"
        run_in_turn "$1" "$name" >"$logs/$name.log" 2>&1
        flock "$logs/results" cat "$logs/$name.log"
    done
}

has_failed() { grep -q FAILED "$logs/results"; }

# Prints the times, and exits with 1 if a stage has failed. Failures are repeated first, since long logs get cut.
end_run() {
    local status=0 name result
    while read -r name _ result; do
        if [ "$result" = FAILED ] && [ -f "$logs/$name.log" ]; then
            say "the end of $name"
            tail -n 100 "$logs/$name.log"
        fi
    done <"$logs/results"
    say "results after $(clock $SECONDS)"
    cat "$logs/results"
    if has_failed; then status=1; fi
    rm -rf "$logs"
    exit $status
}

# Usage: list_or_check "KNOWN..." [NAME...]. Without a name, prints the known ones and exits. Refuses an unknown name.
list_or_check() {
    local name known=${1// /$'\n'}
    if [ $# -eq 1 ]; then
        echo "$known"
        exit 0
    fi
    for name in "${@:2}"; do
        if ! grep -qFx -e "$name" <<<"$known"; then
            echo "error: unknown name '$name'; choose from: $1" >&2
            exit 2
        fi
    done
}
