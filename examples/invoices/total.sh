#!/bin/sh
# Totals a CSV file of invoices by customer.
#
# The job's input arrives on stdin as {"invoices": "FILE"}. The result goes to $ACTA_RESULT_FILE.
# Exit code 65 rejects the file as a business exception.
set -eu

csv=$(awk -F'"' '{ for (i = 2; i < NF; i++) if ($i == "invoices") { print $(i + 2); exit } }')
if [ ! -f "$csv" ]; then
    echo "there is no file '$csv'; check \"invoices\" in the job's input" >&2
    exit 65
fi
echo "reading $csv"

# The C locale makes every awk read bytes, whatever the file's encoding.
here=$(dirname "$0")
LC_ALL=C awk -f "$here/money.awk" -f "$here/csv.awk" -f "$here/total.awk" <"$csv"
