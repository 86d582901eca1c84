#!/bin/sh
# Spawns an approval for each row of $SHEET. Runs again when all have finished, and writes $REPORT.
set -eu

# The C locale makes every awk read bytes, whatever the file's encoding.
export LC_ALL=C

if [ "$ACTA_PHASE" = 1 ]; then
    awk -f csv.awk -f spawn.awk <"$SHEET" >"$ACTA_SPAWN_FILE"
else
    awk -f money.awk -f report.awk <"$ACTA_CHILDREN_FILE" >"$REPORT"
fi
