# Reads invoices as CSV and totals them by customer. Rows are numbered as a spreadsheet shows them.

function reject(why) {
    print "row " row ": " why | "cat >&2"
    close("cat >&2")
    rejected = 1
    exit 65
}

# Splits a record into trimmed cells and returns their number. Reads further lines while a quoted cell is open.
function split_record(rest, cells,    count, text, line) {
    split("", cells)
    while (1) {
        if (sub(/^[ \t]*"/, "", rest)) {
            while (rest ~ /^([^"]|"")*$/) {
                if ((getline line) <= 0) reject("a quote is never closed")
                sub(/\r$/, "", rest)
                rest = rest " " line
            }
            match(rest, /^([^"]|"")*"/)
            text = substr(rest, 1, RLENGTH - 1)
            rest = substr(rest, RLENGTH + 1)
            gsub(/""/, "\"", text)
            sub(/^[ \t\r]+/, "", rest)
        } else {
            text = substr(rest, 1, index(rest ",", ",") - 1)
            rest = substr(rest, length(text) + 1)
        }
        gsub(NO_BREAK_SPACE, " ", text)
        gsub(/^[ \t]+|[ \t\r]+$/, "", text)
        cells[++count] = text
        if (rest == "") return count
        if (!sub(/^,/, "", rest)) reject("text follows a closing quote; write a quote inside a cell as \"\"")
    }
}

function amount(name, text) {
    if (!is_amount(text)) reject(name " \"" text "\" is not an amount like 12.40")
    return to_cents(text)
}

BEGIN {
    HEADER = "number,customer,date,net,vat"
    BOM = "\357\273\277"
    NO_BREAK_SPACE = "\302\240"
}

{
    row++
    width = split_record(index($0, BOM) == 1 ? substr($0, length(BOM) + 1) : $0, cells)
    while (width > 0 && cells[width] == "") width--
    if (width == 0) next
    number = cells[1]; customer = cells[2]; date = cells[3]; net = cells[4]; vat = cells[5]
}

!has_header {
    has_header = width == 5 && tolower(number "," customer "," date "," net "," vat) == HEADER
    if (!has_header) reject("the header must be " HEADER "; save the file as comma-separated UTF-8")
    next
}

{
    if (width > 5) reject("has " width " cells, not 5; quote cells that contain a comma")
    missing = (number == "" ? ", no number" : "") (customer == "" ? ", no customer" : "") (date == "" ? ", no date" : "")
    if (missing != "") reject(substr(missing, 3) "; complete the row, or remove it if it is a total")
    if (number in seen) reject("invoice " number " is also in row " seen[number])
    seen[number] = row
    if (!(customer in gross)) order[++customers] = customer
    sum = amount("net amount", net) + amount("VAT", vat)
    gross[customer] += sum
    total += sum
    invoices++
}

END {
    if (rejected) exit 65
    row = 1
    if (!has_header) reject("the file is empty; it needs the header " HEADER)
    for (i = 1; i <= customers; i++) printf "%-20s %12s\n", order[i], format_cents(gross[order[i]])
    printf "%-20s %12s\n", "all", format_cents(total)
    result = ENVIRON["ACTA_RESULT_FILE"]
    printf "{\"invoices\": %d, \"customers\": %d, \"gross\": \"%s\"}\n", invoices, customers, format_cents(total) > result
}
