# Approves one invoice. Its row arrives on stdin as a JSON object of strings, and the result goes to $ACTA_RESULT_FILE.

# A cell of the row, trimmed. JSON escapes are kept, so the value is safe inside a JSON string.
function cell(heading,    text) {
    if (!match(row, "[{,] *\"" heading "\" *: *\"")) reject("missing-column", "the row has no text column " heading)
    text = substr(row, RSTART + RLENGTH)
    match(text, /^([^"\\]|\\.)*"/)
    text = substr(text, 1, RLENGTH - 1)
    gsub(/^ +| +$/, "", text)
    return text
}

function amount(heading,    text) {
    text = cell(heading)
    if (!is_amount(text)) reject("bad-amount", heading " '" text "' is not an amount like 12.40")
    return to_cents(text)
}

# Exit code 65 reports a business exception, which a transaction queue does not retry.
function reject(code, message) {
    printf "{\"code\": \"%s\", \"message\": \"%s\"}\n", code, message > result
    exit 65
}

{ row = row $0 }

END {
    result = ENVIRON["ACTA_RESULT_FILE"]
    limit = ENVIRON["APPROVAL_LIMIT"]
    if (cell("Order") == "") reject("no-order", "the order number is missing")
    gross = amount("Net") + amount("VAT")
    if (gross > to_cents(limit)) reject("over-limit", format_cents(gross) " is over the approval limit of " limit)
    print "approved " cell("Invoice")
    printf "{\"gross\": %s}\n", format_cents(gross) > result
}
