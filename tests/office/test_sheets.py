"""However a sample sheet is saved, it gives the same items, or a message that names the cause."""

from datetime import date
from decimal import Decimal

import openpyxl
import pytest

from support import REPOSITORY

from .ledger import Number, records

INPUTS = REPOSITORY / "tests/inputs"
# The lines of each sheet's totals, and the amounts of its items.
TOTALS = {
    "subtotals-by-customer.csv": ("lines 4, 7-8:", [100, 50, 70, 20]),
    "total-with-count.csv": ("line 5:", [100, 50, 70]),
    "unlabelled-sum.xlsx": ("line 5:", [100, 50, 70]),
}
SHIFTED = ["shifted-thousands.csv", "shifted-company-comma.csv"]
# Encoding, separator, decimal mark and line end.
DIALECTS = {
    "plain": ("utf-8", ",", ".", "\n"),
    "windows": ("utf-8-sig", ",", ".", "\r\n"),
    "german": ("cp1252", ";", ",", "\r\n"),
    "unicode-text": ("utf-16", "\t", ".", "\r\n"),
    "macintosh": ("utf-8", ";", ".", "\r"),
}


@pytest.fixture(params=DIALECTS)
def rewrite(request, ledger):
    """Saves a sample in a dialect, with an umlaut that tells the encodings apart."""
    encoding, *marks = DIALECTS[request.param]
    table = str.maketrans(dict(zip(",.\n", marks, strict=True)))
    return lambda name: ledger.write(
        name, (INPUTS / name).read_text().replace("Alder", "Älder").translate(table), encoding
    )


def check_totals(ledger, file, lines, amounts):
    ledger.set_schema({"Amount": {"type": "number"}})
    assert f"{lines} left out as a total" in ledger.add(file).stderr
    items = [(payload["Invoice"], Decimal(payload["Amount"].text)) for payload in ledger.payloads()]
    assert items == [(f"A-{nth}", amount) for nth, amount in enumerate(amounts, 1)]


@pytest.mark.parametrize("name", ["subtotals-by-customer.csv", "total-with-count.csv"])
def test_totals_are_left_out_and_named(ledger, rewrite, name):
    check_totals(ledger, rewrite(name), *TOTALS[name])
    assert ledger.payloads()[0]["Customer"] == "Älder Works"


def test_a_sum_without_a_label_is_a_total(ledger):
    check_totals(ledger, INPUTS / "unlabelled-sum.xlsx", *TOTALS["unlabelled-sum.xlsx"])


@pytest.mark.parametrize("extension", ["csv", "xlsx"])
@pytest.mark.parametrize("name", TOTALS)
def test_totals_are_found_after_libreoffice_has_saved_them(ledger, calc, name, extension):
    check_totals(ledger, calc.resave(INPUTS / name, ledger.folder / f"saved.{extension}"), *TOTALS[name])


def test_a_customer_called_total_is_never_left_out(ledger):
    # Its amount even equals the sum of those above.
    text = "Customer,Invoice,Amount\nAlder Works,A-1,100\nBirch Mill,A-2,50\nTotal,A-3,150\nTotal Fuels,A-4,20\n"
    assert "question: line 4:" in ledger.add(ledger.write("invoices.csv", text), "--skip-totals", status=2).stderr
    ledger.add("invoices.csv", "--take=odd")
    assert [payload["Invoice"] for payload in ledger.payloads()] == ["A-1", "A-2", "A-3", "A-4"]


def test_a_customer_called_total_with_an_empty_cell_is_not_left_out(ledger):
    text = "Customer,Order,Invoice,Amount\nAlder Works,P-1,1001,100\nBirch Mill,P-2,1002,50\nTotal Fuels,,1003,77\n"
    ledger.add(ledger.write("invoices.csv", text), "--skip-totals", "--map=key=Invoice")
    assert [payload["Invoice"] for payload in ledger.payloads()] == ["1001", "1002", "1003"]


def test_subtotals_are_found_if_their_empty_cell_is_the_last(ledger):
    rows = ["Alder,100,A-1", "Alder Total,100,", "Birch,50,A-2", "Birch,5,A-3", "Birch Total,55,", "Grand Total,155,"]
    file = ledger.write("invoices.csv", "\n".join(["Customer,Amount,Invoice", *rows]))
    check_totals(ledger, file, "lines 3, 6-7:", [100, 50, 5])


def test_a_sum_is_found_in_the_first_column(ledger):
    file = ledger.write("invoices.csv", "Amount,Customer,Invoice\n100,Alder,A-1\n50,Birch,A-2\n150,,\n")
    check_totals(ledger, file, "line 4:", [100, 50])


@pytest.mark.parametrize("heading", ["AMOUNT", "Amount "])
def test_a_heading_that_nearly_matches_the_schema_gets_a_warning(ledger, heading):
    ledger.set_schema({"Amount": {"type": "number"}})
    assert '"Amount"' in ledger.add(ledger.write("invoices.csv", f"key,{heading}\nA-1,10\n"), "--dry-run").stderr


@pytest.mark.parametrize("extension", ["csv", "xlsx"])
@pytest.mark.parametrize("name", SHIFTED)
def test_a_shifted_row_is_a_question_after_libreoffice_has_dropped_its_extra_cell(ledger, calc, name, extension):
    saved = calc.resave(INPUTS / name, ledger.folder / f"saved.{extension}")
    assert "question: line 3:" in ledger.add(saved, status=2).stderr


@pytest.mark.parametrize("name", SHIFTED)
def test_a_shifted_row_is_a_question(ledger, rewrite, name):
    error = ledger.add(rewrite(name), status=2).stderr
    assert "question: line 3: is unlike the rows around it" in error
    assert ledger.jobs() == []


def test_a_column_of_people_called_name_is_a_question(ledger, rewrite):
    file = rewrite("name-of-person.csv")
    assert "--keep name" in ledger.add(file, status=2).stderr
    assert "warning" not in ledger.add(file, "--keep", "name").stderr
    assert [payload["name"] for payload in ledger.payloads()] == ["Miller", "Okoro", "Tanaka"]


@pytest.mark.parametrize(
    ("schema", "cell", "option", "value"),
    [
        ({"type": "string", "format": "date"}, "03/04/2031", ["--date-format", "dmy"], "2031-04-03"),
        ({"type": "number"}, "1.200", ["--decimal-mark", "comma"], Number("1200")),
    ],
)
def test_an_ambiguous_cell_is_a_question_that_offers_its_option(ledger, schema, cell, option, value):
    ledger.set_schema({"entry": schema})
    file = ledger.write("invoices.csv", f"key;entry\nA-1;{cell}\n")
    error = ledger.add(file, status=2).stderr
    assert all(part in error for part in ("question: line 2", cell, " ".join(option))), error
    ledger.add(file, *option)
    assert ledger.payloads() == [{"entry": value}]


@pytest.mark.parametrize("name", ["rows.xlsx", "padded-masks.xlsx", "filtered-rows.xlsx", "unlabelled-sum.xlsx"])
def test_an_xls_workbook_reads_like_its_xlsx(ledger, calc, name):
    files = [calc.resave(INPUTS / name, ledger.folder / f"saved.{extension}") for extension in ("xlsx", "xls")]
    new, old = (ledger.add(file, "--dry-run", "--json", "--skip=hidden") for file in files)
    assert records(new)
    assert (old.stdout, old.stderr) == (new.stdout, new.stderr)


def test_an_xls_workbook_with_long_texts_is_read_within_the_limit_and_refused_past_it(ledger, calc):
    def saved(rows):
        book = openpyxl.Workbook()
        for row in [["key", "note", "day"], *rows]:
            book.active.append(row)
        book.save(ledger.folder / "long.xlsx")
        return calc.resave(ledger.folder / "long.xlsx", ledger.folder / "long.xls")

    notes = [letters * 5_000 for letters in ("ab", "äö", "請求")]
    ledger.add(saved([[f"A-{nth}", note, date(2031, 3, 4)] for nth, note in enumerate(notes)]))
    assert ledger.payloads() == [{"note": note, "day": "2031-03-04"} for note in notes]
    assert "256 MiB unpacked" in ledger.add(saved([["A", "x" * 30_000, "x" * 30_000]] * 1_600), status=2).stderr
    damaged = ledger.folder / "cut.xls"
    damaged.write_bytes((ledger.folder / "long.xls").read_bytes()[:3_000])
    assert "not a readable workbook" in ledger.add(damaged, status=2).stderr
