#!/bin/sh
# A robot made of curl and jq. It works a queue in waves of 100 until the queue is empty.
#
#   sh curl-robot.sh http://127.0.0.1:7878/queues/transactions/invoices
set -eu
queue=$1
headers=$(mktemp)
trap 'rm -f "$headers"' EXIT

post() {
    curl --silent --show-error --fail --retry 5 --dump-header "$headers" --data-binary @- \
        --header 'Content-Type: application/json' ${ACTA_TOKEN:+--oauth2-bearer "$ACTA_TOKEN"} "$queue/$1"
}

while :; do
    wave=$(echo '{"robot": "curl-1", "count": 100, "wait": "1s"}' | post claim)
    if [ -n "$wave" ]; then
        results=$(printf '%s' "$wave" | jq '.items[]' | jq -f "$(dirname "$0")/decide.jq" |
            jq -s '{robot: "curl-1", settlements: .}' | post settle)
        printf '%s' "$results" | jq -r '.results[] | "\(.id) \(.fault // .state)"'
    elif grep -Eqi '^acta-reason: (empty|no-such-queue)' "$headers"; then
        break
    fi
done
