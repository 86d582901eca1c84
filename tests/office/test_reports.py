"""A report of failures is corrected in LibreOffice and imported again. Only what was edited may change."""

import openpyxl
import pytest

from .calc import Calc, read_rows
from .ledger import Ledger, Number

TEXTS = [
    *["4.10", "4,10", "0042", "000", "-0042"],
    *["1.200", "1,200", "1,200.50", "1.200,50", "1.200.000", "1234,567", ".5", "5.", "-0.00"],
    *["1234567890123456789", "4111111111111111", "00123456789012345678901234", "0.1234567890123456789", "0.00000012"],
    *["1e5", "12E3", "(12.50)", "12.50-", "+4930123456", " 42 ", "1 200", "1 1/2"],
    *["7%", "7.5%", "7,5 %", "7.125%", "$5", "$1,200.50", "$0.125", "5 €", "4,10 €"],
    *["2031-03-04", "2031-3-4", "04.03.2031", "4.3.31", "3/4/2031"],
    *["03/04/1931", "13/04/2031", "1/2", "1.2.3", "1-2-3"],
    *["2031-03", "4.10.", "Mar 4, 2031", "4-Mar-2031", "4. März 2031", "March 2031", "Tuesday, March 4, 2031"],
    *["2031-03-04T21:30:15", "2031-03-04 21:30:45", "2031-03-04T21:30:15.250", "2031-03-04T21:30:15Z"],
    *["04.03.2031 21:30", "3/4/2031 9:30 PM", "9:30", "21:30:15", "9:30 PM"],
    *["9 AM", "24:00", "36:15", "1:23.45", "1:100"],
    *["true", "False", "wahr", "null", "", " ", "=1+1", "'0042", "#N/A", "_x0041_"],
    *["one\ntwo", "one\r\ntwo", "one\n", "one\ttwo", 'a "b"; c, d', "Łódź 🙂"],
]
NUMBERS = [
    *["4.10", "1.200", "1.234", "-12.50", "100.0", "0", "1200", "1e5", "1.5E-9", "0.00000012", "1234567.891"],
    *["123456789012345", "9007199254740993", "1234567890123456789", "0.30000000000000004"],
]
VALUES = {
    **{f"text{nth}": text for nth, text in enumerate(TEXTS)},
    **{f"number{nth}": Number(text) for nth, text in enumerate(NUMBERS)},
    **{"yes": True, "no": False, "nothing": None, "object": {"rate": Number("4.10")}, "list": ["0042"]},
}
INVOICE = {
    "customer": "Alder Works",
    "account": "0042",
    "reference": "1234567890123456789",
    "amount": Number("4.10"),
    "weight": Number("1.200"),
    "serial": Number("1234567890123456789"),
    "due": "2031-03-04",
    "sent": "2031-03-04T21:30:15+01:00",
    "paid": True,
}
# No locale takes this weight for thousands.
UNAMBIGUOUS = INVOICE | {"weight": Number("1.20")}
SCHEMA = {
    **{name: {"type": "string"} for name in ("customer", "reference")},
    **{name: {"type": "number", "minimum": 0} for name in ("amount", "weight")},
    "account": {"type": "string", "pattern": "^[0-9]{4}$"},
    "serial": {"type": "integer"},
    "due": {"type": "string", "format": "date"},
    "sent": {"type": "string", "format": "date-time"},
    "paid": {"type": "boolean"},
}
NEW_CUSTOMER = {"customer": "Birch Mill"}

# The report's format and the one that it is saved in. `special` opens it with "Detect special numbers".
every_route = pytest.mark.parametrize(
    "route", ["csv-csv", "csv-special-csv", "csv-xlsx", "csv-special-xlsx", "xlsx-xlsx", "xlsx-csv"]
)


@pytest.fixture
def edit(ledger, calc):
    def edit(route, members, **options):
        first, *special, last = route.split("-")
        edits = {f"payload.{member}": text for member, text in members.items()}
        return calc.resave(ledger.export(first), ledger.folder / f"saved.{last}", edits, bool(special), **options)

    return edit


def changes(before, after):
    assert list(after) == list(before)
    return [(before[member], after[member]) for member in before if before[member] != after[member]]


@every_route
def test_only_the_edited_cell_changes(ledger, calc, edit, route):
    payloads = {"0042": INVOICE | VALUES} | dict.fromkeys(["42", "1234567890123456789", "1.200"], UNAMBIGUOUS)
    ledger.add_failed(payloads)
    saved = edit(route, NEW_CUSTOMER)

    row = read_rows(saved)[0]
    if route.startswith("csv"):
        assert (row["key"], row["payload.account"]) == ("42", "42")
        assert row["payload.weight"] == ("1200" if calc.is_german else "1.2")
        assert "E+" in row["payload.reference"].upper()
        assert ("9:30" not in row.values()) == ("special" in route)
    else:
        assert (row["key"], row["payload.account"]) == ("0042", "0042")
        assert row["payload.amount"] == ("4,1" if calc.is_german and route == "xlsx-csv" else "4.1")

    assert "0 new, 4 replaced, 0 skipped" in ledger.add(saved, "--replace-failed").stderr
    jobs = ledger.jobs()
    assert [(job["key"], job["status"]) for job in jobs] == [(key, "pending") for key in payloads]
    changed = [changes(payloads[job["key"]], job["payload"]) for job in jobs]
    assert changed == [[("Alder Works", "Birch Mill")], [], [], []]


@every_route
def test_only_the_edited_cell_changes_under_a_schema(ledger, edit, route):
    ledger.set_schema(SCHEMA)
    ledger.add_failed({"0042": INVOICE, "0043": UNAMBIGUOUS})
    assert "2 replaced" in ledger.add(edit(route, NEW_CUSTOMER), "--replace-failed").stderr
    assert ledger.payloads() == [INVOICE | NEW_CUSTOMER, UNAMBIGUOUS]


@every_route
def test_values_that_are_typed_in_the_locale_get_the_types_of_the_schema(ledger, calc, edit, route):
    ledger.set_schema(SCHEMA)
    ledger.add_failed({"A-1": INVOICE})
    amount, paid = ("4,15", "FALSCH") if calc.is_german else ("4.15", "FALSE")
    ledger.add(edit(route, {"amount": amount, "paid": paid, "due": "2031-04-03"}), "--replace-failed")
    assert ledger.payloads() == [INVOICE | {"amount": Number("4.15"), "paid": False, "due": "2031-04-03"}]


@pytest.mark.parametrize("route", ["xlsx-xlsx", "xlsx-csv"])
def test_an_amount_that_is_corrected_by_a_factor_of_1000_changes(ledger, edit, route):
    ledger.add_failed({"A-1": INVOICE})
    ledger.add(edit(route, {"weight": "1200"}), "--replace-failed")
    assert ledger.payloads() == [INVOICE | {"weight": Number("1200")}]


@pytest.mark.parametrize("route", ["csv-csv", "csv-xlsx"])
def test_a_separator_is_lost_only_if_a_person_removed_it(ledger, calc, edit, route):
    payload = INVOICE | {"point": "1.200", "comma": "1,200"}
    ledger.add_failed({"A-1": payload, "A-2": payload})
    # The spreadsheet drops the other separator by itself.
    edits = NEW_CUSTOMER | {"comma" if calc.is_german else "point": "1200"}
    assert "2 replaced" in ledger.add(edit(route, edits), "--replace-failed").stderr
    assert ledger.payloads() == [payload | edits, payload]


@pytest.mark.parametrize("route", ["csv-csv-csv", "csv-xlsx-csv", "xlsx-xlsx-csv", "csv-csv-xlsx", "xlsx-csv-csv"])
def test_two_locales_in_a_row_change_no_untouched_value(
    ledger: Ledger, calc: Calc, other_calc: Calc, route: str
) -> None:
    exported, passed_on, returned = route.split("-")
    # Unlike 1.200, the first two keep three decimals in one locale, so the next takes them for thousands.
    values = {"point": "5.678", "comma": "5,678"} | VALUES
    # Each value has its own job, so that a row that is skipped as unclear hides nothing either.
    ledger.add_failed({key: {"value": value} for key, value in ({"edited": "Alder Works"} | values).items()})
    first = calc.resave(ledger.export(exported), ledger.folder / f"first.{passed_on}")
    second = other_calc.resave(first, ledger.folder / f"second.{returned}", {"payload.value": "Birch Mill"})

    if route.startswith("csv-csv"):
        for row in read_rows(second)[1:3]:
            assert (row["pointSample"], row["commaSample"], row["payload.value"]) == ("1234", "1234", "5678")

    summary = ledger.add(second, "--replace-failed").stderr
    after = {job["key"]: job["payload"]["value"] for job in ledger.jobs()}
    assert after.pop("edited") == "Birch Mill"
    assert changes(values, after) == []
    calculated = int(route == "xlsx-csv-csv")
    assert f"0 new, {len(values) + 1 - calculated} replaced, {calculated} skipped" in summary


def test_an_edit_that_breaks_the_schema_is_refused_with_its_line_column_and_rule(ledger, edit):
    ledger.set_schema(SCHEMA)
    ledger.add_failed({"A-1": INVOICE, "A-2": INVOICE})
    before = ledger.jobs()
    error = ledger.add(edit("csv-csv", {"amount": "-5"}), "--replace-failed", status=2).stderr
    assert all(part in error for part in ("line 2", "amount", "minimum")), error
    assert ledger.jobs() == before


def test_a_dry_run_lists_each_change(ledger, edit):
    ledger.add_failed({"A-1": INVOICE, "A-2": UNAMBIGUOUS})
    before = ledger.jobs()
    saved = edit("csv-csv", NEW_CUSTOMER | {"amount": "5"})
    lines = ledger.add(saved, "--replace-failed", "--dry-run").stderr.splitlines()
    assert [line for line in lines if " changes from " in line] == [
        'A-1: customer changes from "Alder Works" to "Birch Mill"',
        "A-1: amount changes from 4.10 to 5",
    ]
    for key in ("A-1", "A-2"):
        assert f'{key}: account stays "0042", which the file respells as "42"' in lines
    assert any("--as-written" in line for line in lines)
    assert ledger.jobs() == before


@pytest.mark.parametrize("column", ["account", "payload.account"])
def test_as_written_takes_the_spelling_of_one_column(ledger, edit, column):
    ledger.add_failed({"A-1": INVOICE})
    saved = edit("csv-csv", {})
    assert '"acount"' in ledger.add(saved, "--replace-failed", "--as-written=acount", status=2).stderr
    ledger.add(saved, "--replace-failed", "--as-written", column)
    assert ledger.payloads() == [INVOICE | {"account": "42"}]


@pytest.mark.parametrize("encoding", ["cp1252", "utf-16"])
def test_another_encoding_loses_no_characters(ledger, edit, encoding):
    payload = INVOICE | {"town": "Łódź", "note": "Größe 🙂"}
    ledger.add_failed({"A-1": payload})
    ledger.add(edit("csv-csv", {"customer": "Mühle"}, encoding=encoding), "--replace-failed")
    assert ledger.payloads() == [payload | {"customer": "Mühle"}]


def test_the_text_cells_of_a_workbook_have_the_text_format(ledger):
    ledger.add_failed({"0042": INVOICE | {"note": ""}})
    sheet = openpyxl.load_workbook(ledger.export("xlsx")).active
    formats = {heading.value.removeprefix("payload."): cell.number_format for heading, cell in sheet.columns}
    assert {formats[name] for name in ("key", "customer", "account", "reference", "serial", "due", "note")} == {"@"}
    assert formats["amount"] == "General"


def test_what_is_typed_into_a_text_cell_arrives_as_typed(ledger, edit):
    ledger.add_failed({"A-1": INVOICE | {"note": ""}})
    typed = {"account": "42", "reference": "1234567890123456780", "due": "3/4/2031", "note": "007"}
    ledger.add(edit("xlsx-xlsx", typed), "--replace-failed")
    assert ledger.payloads() == [INVOICE | typed]
