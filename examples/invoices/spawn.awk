# Prints an item for each row of a sheet. Its payload has the cells as text, under their headings. Needs csv.awk.

function json(text,    escaped) {
    while (match(text, /["\\\001-\037]/)) {
        escaped = escaped substr(text, 1, RSTART - 1) ESCAPES[substr(text, RSTART, 1)]
        text = substr(text, RSTART + 1)
    }
    return "\"" escaped text "\""
}

BEGIN {
    for (code = 1; code < 32; code++) ESCAPES[sprintf("%c", code)] = sprintf("\\u%04x", code)
    ESCAPES["\""] = "\\\""
    ESCAPES["\\"] = "\\\\"
}

!columns {
    while (columns < width) {
        columns++
        headings[columns] = json(cells[columns])
        if (cells[columns] == "Invoice") key_column = columns
    }
    if (!key_column) reject("no column is headed Invoice; save the sheet as comma-separated UTF-8")
    next
}

{
    key = cells[key_column]
    if (width > columns) reject("has " width " cells, not " columns "; quote cells that contain a comma")
    if (key == "") reject("no invoice number; complete the row, or remove it if it is a total")
    if (key in seen) reject("invoice " key " is also in row " seen[key])
    seen[key] = row
    printf "{\"queue\": \"transactions/approvals\", \"name\": \"approve-invoice\", \"key\": %s, \"payload\": {", json(key)
    for (i = 1; i <= columns; i++) printf "%s%s: %s", (i > 1 ? ", " : ""), headings[i], json(cells[i])
    print "}}"
    invoices++
}

END {
    if (rejected) exit 65
    row++
    if (!invoices) reject("the sheet has no invoices")
}
