# Prints a CSV row for each child, and writes the totals to $ACTA_RESULT_FILE. Needs money.awk.

# Reads a line of nested JSON objects into `value`, by paths such as "/output/gross".
function parse(rest,    token, depth, path, name, is_value) {
    split("", value)
    while (match(rest, /"([^"\\]|\\.)*"|[{}:]|[^ "{}:,]+/)) {
        token = substr(rest, RSTART, RLENGTH)
        rest = substr(rest, RSTART + RLENGTH)
        if (token == "{") { path[depth + 1] = depth ? path[depth] "/" name : ""; depth++ }
        else if (token == "}") depth--
        else if (is_value) value[path[depth] "/" name] = token == "null" ? "" : unquote(token)
        else if (token != ":") name = unquote(token)
        is_value = token == ":"
    }
}

# Only control characters arrive as escapes such as \t or \u0009. Each becomes a space.
function unquote(token,    text, escape) {
    if (token !~ /^"/) return token
    token = substr(token, 2, length(token) - 2)
    while (match(token, /\\(u....|.)/)) {
        escape = substr(token, RSTART + 1, 1)
        text = text substr(token, 1, RSTART - 1) (escape ~ /[a-z]/ ? " " : escape)
        token = substr(token, RSTART + RLENGTH)
    }
    return text token
}

# An apostrophe keeps a spreadsheet from running the text as a formula.
function csv(text) {
    if (text ~ /^[-=+@]/) text = "'" text
    gsub(/"/, "\"\"", text)
    return text ~ /[",]/ ? "\"" text "\"" : text
}

BEGIN { print "Invoice,Customer,Status,Gross,Reason" }

{
    parse($0)
    gross = reason = ""
    if (value["/status"] == "succeeded") {
        gross = value["/output/gross"]
        total += to_cents(gross)
        approved++
    } else {
        reason = value["/exception/message"]
    }
    print csv(value["/key"]) "," csv(value["/payload/Customer"]) "," value["/status"] "," gross "," csv(reason)
}

END {
    result = ENVIRON["ACTA_RESULT_FILE"]
    printf "{\"invoices\": %d, \"approved\": %d, \"gross\": \"%s\"}\n", NR, approved, format_cents(total) > result
}
