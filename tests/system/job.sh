# shellcheck shell=sh
# The program of every jobdef, in shell because it starts often. It mirrors `HttpWorker.work` in actors.py.
set -eu
role=$1

record() {
    printf '\n{"role":"%s","id":"%s","fence":%s,%s}\n' "$role" "$ACTA_ITEM_ID" "$ACTA_FENCE" "$1" >>history.jsonl
}

# The input has "script": "SECONDS FIRST_OUTCOME LATER_OUTCOME".
read -r input || true
script=${input#*\"script\":*\"}
# shellcheck disable=SC2086
set -- ${script%%\"*}
if [ "$ACTA_ATTEMPT" = 1 ]; then outcome=$2; else outcome=$3; fi

# Prints the SHA-256 digests of a folder's files, as a JSON object.
digests() {
    printf '{%s}' "$(cd "$1" && find . -type f -exec sha256sum {} + | sed 's|\(.*\)  \./\(.*\)|"\2":"\1"|' | paste -sd ,)"
}

# Each claim's result is different, and as large as the inputs.
process_files() {
    inputs=$(digests "$ACTA_INPUT_DIR")
    { echo "$ACTA_ITEM_ID $ACTA_FENCE" && cat "$ACTA_INPUT_DIR"/*; } >"$ACTA_OUTPUT_DIR/result.bin"
    record "\"event\":\"processed\",\"inputs\":$inputs,\"results\":$(digests "$ACTA_OUTPUT_DIR")"
}

record "\"event\":\"start\",\"attempt\":$ACTA_ATTEMPT,\"input\":$input,\"tick\":\"${ACTA_SCHEDULED_AT:-}\""
[ "$role" != remote ] || process_files
caught="caught/$PPID $ACTA_ITEM_ID $ACTA_FENCE"
if [ -e "trap-$role" ] && mv "trap-$role" "$caught" 2>/dev/null; then
    while [ -e "$caught" ]; do sleep 0.05; done
fi
[ "$1" = 0 ] || sleep "$1"
record "\"event\":\"end\",\"outcome\":\"$outcome\""

case $outcome in
succeeded) echo "\"$ACTA_ITEM_ID $ACTA_FENCE\"" >"$ACTA_RESULT_FILE" ;;
business) exit 65 ;;
*) exit 1 ;;
esac
