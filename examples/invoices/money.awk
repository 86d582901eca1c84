# Amounts are added as whole cents, so that sums are exact.

# Accepts 12, 12.4 and 12.40. Refuses 1.234 and 1,234, whose meaning depends on the country.
function is_amount(text) {
    return text ~ /^[0-9]+(\.[0-9][0-9]?)?$/
}

function to_cents(text,    parts) {
    split(text, parts, ".")
    return parts[1] * 100 + substr(parts[2] "00", 1, 2)
}

function format_cents(cents) {
    return sprintf("%.0f.%02d", int(cents / 100), cents % 100)
}
