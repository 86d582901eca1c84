# Totals invoices by customer. Needs money.awk and csv.awk.

function amount(name, text) {
    if (!is_amount(text)) reject(name " \"" text "\" is not an amount like 12.40")
    return to_cents(text)
}

BEGIN { HEADER = "number,customer,date,net,vat" }

{ number = cells[1]; customer = cells[2]; date = cells[3]; net = cells[4]; vat = cells[5] }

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
