"""A sheet is imported, saved again, cancelled and corrected in random order, by a clerk who follows each hint.

Every invoice must be booked once, with the values that the clerk gave when the ledger accepted its row.
`ACTA_SEED` chooses the first seed, and `ACTA_SEEDS` their number.
"""

import csv
import json
import os
import random
import subprocess
from dataclasses import dataclass, replace
from datetime import date
from decimal import Decimal

import pytest

from .calc import read_rows
from .ledger import QUEUE, Number, records

FIRST_SEED = int(os.environ.get("ACTA_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("ACTA_SEEDS", "8")))
AMOUNTS = [Decimal(text) for text in ("1200", "1.2", "12", "19.99", "1250.4", "-80.25", "1250")]
DAYS = [date(2027, 3, 4), date(2027, 4, 3), date(2027, 3, 25), date(2027, 5, 5)]
AMOUNT_SCHEMAS = [{"type": "number"}, {"anyOf": [{"type": "number"}, {"type": "string"}]}, {"maximum": 9999}]


@dataclass(frozen=True)
class Row:
    cells: list[str]
    amount: Decimal
    due: date


class Clerk:
    def __init__(self, ledger, seed, calc=None):
        self.ledger, self.random, self.calc = ledger, random.Random(seed), calc
        self.is_german = calc.is_german if calc else self.random.random() < 0.5
        self.stated = {"--decimal-mark": "comma", "--date-format": "dmy"}
        if not self.is_german:
            self.stated = {"--decimal-mark": "point", "--date-format": "mdy"}
        ledger.set_schema({"Amount": self.random.choice(AMOUNT_SCHEMAS), "Due": {"type": "string", "format": "date"}})
        self.sheet, self.accepted, self.booked = [], {}, []
        for _ in range(3):
            self.add_row()

    def typed(self, key):
        amount, due = self.random.choice(AMOUNTS), self.random.choice(DAYS)
        text, day = f"{amount:,}", f"{due:%m/%d/%Y}"
        if self.is_german:
            text, day = text.translate(str.maketrans(",.", ".,")), f"{due:%d.%m.%Y}"
        return Row([key, text, day], amount, due)

    def write(self, rows):
        path = self.ledger.folder / "sheet.csv"
        with path.open("w", newline="") as file:
            writer = csv.writer(file, delimiter=";" if self.is_german else ",")
            writer.writerows([["Invoice", "Amount", "Due"], *(row.cells for row in rows)])
        return path

    def add_row(self):
        self.sheet.append(self.typed(f"{41 + len(self.sheet):04}"))

    def save_again(self):
        if self.calc:
            saved = self.calc.resave(self.write(self.sheet), self.ledger.folder / "saved.csv", None, True)
            rows = [list(row.values()) for row in read_rows(saved)]
        else:
            grouping = "." if self.is_german else ","
            rows = [
                [key.lstrip("0"), amount.replace(grouping, ""), day.replace("2027", "27")]
                for key, amount, day in (row.cells for row in self.sheet)
            ]
        self.sheet = [replace(row, cells=cells) for row, cells in zip(self.sheet, rows, strict=True)]

    def restore_zeros(self):
        self.sheet = [replace(row, cells=[row.cells[0].zfill(4), *row.cells[1:]]) for row in self.sheet]

    def correct(self):
        nth = self.random.randrange(len(self.sheet))
        self.sheet[nth] = self.typed(self.sheet[nth].cells[0])
        self.send(self.sheet, "--replace-failed")

    def send_sheet(self):
        self.send(self.sheet)

    def send_wrong_sheet(self):
        self.send([self.typed(row.cells[0]) for row in self.sheet])

    def send(self, rows, *options):
        """Imports the rows, and adds each option that a refusal or a skipped row asks for."""
        command = ["jobs", "import", QUEUE, self.write(rows), "--map=key=Invoice", "--unique", "--json", *options]
        done = subprocess.run([*self.ledger.command, *command], capture_output=True, text=True, **self.ledger.options)
        assert done.returncode in (0, 2), done.stderr
        for item, row in zip(records(done), rows, strict=done.returncode == 0):
            if item["created"] or item.get("replaced"):
                self.accepted[item["id"]] = (int(row.cells[0]), row.amount, row.due)
        hinted = [f"{flag}={value}" for flag, value in self.stated.items() if flag in done.stderr]
        if new := [option for option in hinted if option not in options]:
            self.send(rows, *options, *new)
        else:
            assert done.returncode == 0, done.stderr

    def cancel(self):
        listed = records(self.ledger.run("imports", "list", "--json"))
        if imports := [one for one in listed if one["added"] != Number("0")]:
            self.ledger.run("imports", "cancel", self.random.choice(imports)["id"], "--yes")

    def work(self, count=2, failure_rate=0.5):
        if not any(job["status"] == "pending" for job in self.ledger.jobs()):
            return
        for line in self.ledger.run("buildout", "claim", QUEUE, "--robot=r", f"--count={count}").stdout.splitlines():
            job = json.loads(line, parse_float=Decimal)
            values = int(job["key"]), Decimal(job["payload"]["Amount"]), date.fromisoformat(job["payload"]["Due"])
            assert values == self.accepted[job["id"]]
            if self.random.random() < failure_rate:
                self.ledger.run("buildout", "fail", job["id"], "--robot=r", "--business", "--reason=unknown account")
            else:
                self.ledger.run("buildout", "complete", job["id"], "--robot=r")
                self.booked.append(values[0])

    def finish(self):
        """Restores the keys of the failed rows, as the hint about their spelling says, and books all that is left."""
        failed = {int(job["key"]): job["key"] for job in self.ledger.jobs() if job["status"] == "business-exception"}
        keys = [failed.get(int(row.cells[0]), row.cells[0]) for row in self.sheet]
        self.sheet = [replace(row, cells=[key, *row.cells[1:]]) for key, row in zip(keys, self.sheet, strict=True)]
        self.send(self.sheet, "--replace-failed")
        self.work(count=100, failure_rate=0)

    def live_through_a_month_end(self, *fixed):
        steps = [self.add_row, self.save_again, self.restore_zeros, self.send_wrong_sheet, self.cancel]
        steps += [self.send_sheet, self.correct, self.work] * 2
        for step in [*(getattr(self, name) for name in fixed), *self.random.choices(steps, k=20), self.finish]:
            print(step.__name__, [row.cells for row in self.sheet])
            step()
        assert sorted(self.booked) == [41 + nth for nth in range(len(self.sheet))]


@pytest.mark.parametrize("seed", SEEDS)
def test_each_invoice_is_booked_once_with_its_values(ledger, seed):
    Clerk(ledger, seed).live_through_a_month_end()


def test_each_invoice_is_booked_once_through_libreoffice(ledger, calc):
    fixed = ["send_wrong_sheet", "work", "cancel", "save_again", "send_sheet", "work", "correct"]
    Clerk(ledger, FIRST_SEED, calc).live_through_a_month_end(*fixed)
