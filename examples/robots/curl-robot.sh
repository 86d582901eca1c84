#!/bin/sh
# A robot made of curl (7.71 or later) and jq. It works a queue in waves of 100 until the queue is empty.
#
#   ACTA_TOKEN=… sh curl-robot.sh http://127.0.0.1:7878/queues/transactions/invoices
set -eu
queue=$1
headers=$(mktemp) body=$(mktemp)
trap 'rm -f "$headers" "$body"' EXIT

# The body goes to a file, because curl can take a partial response back from a file before it retries.
post() {
    route=$1
    shift
    : >"$body"
    curl --silent --show-error --fail --retry 5 --retry-all-errors --data-binary @- \
        --dump-header "$headers" --output "$body" "$@" \
        --header 'Content-Type: application/json' ${ACTA_TOKEN:+--oauth2-bearer "$ACTA_TOKEN"} "$queue/$route" &&
        cat "$body"
}

while :; do
    # With a key, a retry gets the wave whose response was lost.
    key=$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')
    wave=$(echo '{"robot": "curl-1", "count": 100, "wait": "1s"}' | post claim --header "Idempotency-Key: $key")
    if [ -n "$wave" ]; then
        results=$(printf '%s' "$wave" | jq '.items[]' | jq -f "$(dirname "$0")/decide.jq" |
            jq -s '{robot: "curl-1", settlements: .}' | post settle)
        printf '%s' "$results" | jq -r '.results[] | "\(.id) \(.fault // .state)"'
    elif grep -Eqi '^acta-reason: (empty|no-such-queue)' "$headers"; then
        break
    fi
done
