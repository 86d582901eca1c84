# Reads each CSV record into `cells` and `width`, and skips empty ones. `row` is its number as a spreadsheet shows it.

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

BEGIN {
    BOM = "\357\273\277"
    NO_BREAK_SPACE = "\302\240"
}

{
    row++
    width = split_record(index($0, BOM) == 1 ? substr($0, length(BOM) + 1) : $0, cells)
    while (width > 0 && cells[width] == "") width--
    if (width == 0) next
}
