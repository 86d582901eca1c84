"""A sheet is imported, saved again, cancelled and corrected in random order, by a clerk who follows each hint,
or by one who keeps every default and answers only what is asked.

A worker runs meanwhile. It holds each row until a step ends the attempt, so a seed always gives the same sequence.
Every invoice must be booked once with the values that the clerk last gave, or be named as a conflict.
`ACTA_SEED` chooses the first seed, and `ACTA_SEEDS` their number.
"""

import csv
import os
import random
import re
import subprocess
from contextlib import closing
from dataclasses import dataclass, replace
from datetime import date
from decimal import Decimal
from typing import NamedTuple

import pytest

from .calc import read_rows
from .ledger import QUEUE, Number, records, to_json
from .robot import BUSINESS_EXCEPTION, SUCCESS, SYSTEM_EXCEPTION, Robot, state_of

FIRST_SEED = int(os.environ.get("ACTA_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("ACTA_SEEDS", "8")))
AMOUNTS = [Decimal(text) for text in ("1200", "1.2", "12", "19.99", "1250.4", "-80.25", "1250")]
DAYS = [date(2027, 3, 4), date(2027, 4, 3), date(2027, 3, 25), date(2027, 5, 5)]
AMOUNT_SCHEMAS = [{"type": "number"}, {"anyOf": [{"type": "number"}, {"type": "string"}]}, {"maximum": 9999}]
COLUMNS = ["Invoice", "Vendor", "Amount", "Due"]
FIRST_NUMBER = 41
# A typo adds this to an invoice number. The robot knows no such invoice, and never books it.
TYPO = 700


class Values(NamedTuple):
    number: int
    vendor: str
    amount: Decimal
    due: date

    @classmethod
    def of(cls, payload):
        amount = payload["Amount"].text if isinstance(payload["Amount"], Number) else payload["Amount"]
        return cls(int(payload["Invoice"]), payload["Vendor"], Decimal(amount), date.fromisoformat(payload["Due"]))

    @property
    def invoice(self):
        return self.number, self.vendor


@dataclass(frozen=True)
class Row:
    cells: list[str]
    amount: Decimal
    due: date

    @property
    def values(self):
        return Values(int(self.cells[0]), self.cells[1], self.amount, self.due)

    def with_number(self, text):
        return replace(self, cells=[text, *self.cells[1:]])


class Clerk:
    def __init__(self, ledger, robot, seed, calc=None):
        self.ledger, self.robot, self.random, self.calc = ledger, robot, random.Random(seed), calc
        self.is_german = calc.is_german if calc else self.random.random() < 0.5
        self.stated = {"--decimal-mark": "comma", "--date-format": "dmy"}
        if not self.is_german:
            self.stated = {"--decimal-mark": "point", "--date-format": "mdy"}
        ledger.set_schema({"Amount": self.random.choice(AMOUNT_SCHEMAS), "Due": {"type": "string", "format": "date"}})
        self.sheet, self.key_columns = [], ["Invoice"]
        # The values of each job by its id, and those of each booking by its invoice.
        self.accepted, self.booked = {}, {}
        # The ids of the jobs whose import was cancelled, and that the clerk has not asked for since.
        self.withdrawn = set()
        for _ in range(3):
            self.add_row()

    def typed(self, number, vendor):
        amount, due = self.random.choice(AMOUNTS), self.random.choice(DAYS)
        text, day = f"{amount:,}", f"{due:%m/%d/%Y}"
        if self.is_german:
            text, day = text.translate(str.maketrans(",.", ".,")), f"{due:%d.%m.%Y}"
        return Row([number, vendor, text, day], amount, due)

    def write(self, rows):
        path = self.ledger.folder / "sheet.csv"
        with path.open("w", newline="") as file:
            writer = csv.writer(file, delimiter=";" if self.is_german else ",")
            writer.writerows([COLUMNS, *(row.cells for row in rows)])
        return path

    def rows_of(self, vendor):
        return [row for row in self.sheet if row.values.vendor == vendor]

    def add_row(self, typo=0):
        self.sheet.append(self.typed(f"{FIRST_NUMBER + len(self.rows_of('Acme')) + typo:04}", "Acme"))

    def add_mistyped_row(self):
        self.add_row(TYPO)
        self.send_sheet()

    def add_second_vendor(self):
        """Adds an invoice with the number of one of the first vendor's."""
        taken = {row.values.number for row in self.rows_of("Bolt")}
        if free := [row for row in self.rows_of("Acme") if row.values.number < TYPO and row.values.number not in taken]:
            self.sheet.append(self.typed(self.random.choice(free).cells[0], "Bolt"))
            self.send_sheet()
            assert self.key_columns == ["Invoice", "Vendor"]

    def save_again(self):
        if self.calc:
            saved = self.calc.resave(self.write(self.sheet), self.ledger.folder / "saved.csv", None, True)
            rows = [list(row.values()) for row in read_rows(saved)]
        else:
            grouping = "." if self.is_german else ","
            rows = [
                [number.lstrip("0"), vendor, amount.replace(grouping, ""), day.replace("2027", "27")]
                for number, vendor, amount, day in (row.cells for row in self.sheet)
            ]
        self.sheet = [replace(row, cells=cells) for row, cells in zip(self.sheet, rows, strict=True)]

    def restore_zeros(self):
        self.sheet = [row.with_number(row.cells[0].zfill(4)) for row in self.sheet]

    def correct(self):
        nth = self.random.randrange(len(self.sheet))
        self.sheet[nth] = self.typed(*self.sheet[nth].cells[:2])
        self.send(self.sheet, "--replace-failed")

    def correct_numbers(self):
        """Corrects each mistyped number in its job, and then in the sheet."""
        for nth, row in enumerate(self.sheet):
            if row.values.number < TYPO:
                continue
            while self.robot.held and self.accepted[self.robot.held["id"]].invoice == row.values.invoice:
                self.end_attempt(BUSINESS_EXCEPTION)
            self.sheet[nth] = row.with_number(f"{row.values.number - TYPO:04}")
            for job in self.ledger.jobs():
                if self.accepted[job["id"]].invoice == row.values.invoice and state_of(job) != "cancelled":
                    self.correct_job(job, self.sheet[nth])

    def correct_job(self, job, row):
        amount = Number(str(row.amount)) if isinstance(job["payload"]["Amount"], Number) else str(row.amount)
        payload = {"Invoice": row.cells[0], "Vendor": row.cells[1], "Amount": amount, "Due": row.due.isoformat()}
        action = "edit" if job["status"] == "pending" else "restart"
        print(" ", action, job.get("key"), state_of(job), payload)
        self.ledger.run("jobs", action, job["id"], "--payload", to_json(payload))
        self.accepted[job["id"]] = row.values
        self.withdrawn.discard(job["id"])
        self.watch_robot()

    def send_sheet(self):
        self.send(self.sheet)

    def send_wrong_sheet(self):
        self.send([self.typed(*row.cells[:2]) for row in self.sheet])

    def try_command(self, *arguments):
        """Runs a command that may be refused."""
        return subprocess.run([*self.ledger.command, *arguments], capture_output=True, text=True, **self.ledger.options)

    def send(self, rows, *options):
        """Imports the rows, and adds each option that a message asks for. Returns the conflicts by row index."""
        keys = [f"--map=key={column}" for column in self.key_columns]
        done = self.try_command("jobs", "import", QUEUE, self.write(rows), *keys, "--unique", "--json", *options)
        print(" ", *keys, *options, [row.cells for row in rows], done.stdout, done.stderr, sep="\n")
        assert done.returncode in (0, 2), done.stderr
        conflicts = self.named_conflicts(done.stderr)
        for index, (item, row) in enumerate(zip(records(done), rows, strict=done.returncode == 0)):
            self.check_row(row, item, conflicts.get(index))
        self.watch_robot()
        hinted = [f"{flag}={value}" for flag, value in self.stated.items() if flag in done.stderr]
        if new := [option for option in hinted if option not in options]:
            return self.send(rows, *options, *new)
        assert done.returncode == 0, done.stderr
        if "Vendor is" in done.stderr and "a further --map key=COLUMN" in done.stderr:
            assert "Vendor" not in self.key_columns, done.stderr
            self.key_columns.append("Vendor")
            return self.send(rows, *options)
        return conflicts

    def named_conflicts(self, messages):
        """The conflicts that an import has named, which `imports show` must name too."""
        named = re.findall(r"^conflict: (line (\d+).*)", messages, re.MULTILINE)
        if not named:
            return {}
        import_id = re.search(r"imports handle (\S+)", messages)[1]
        shown = self.ledger.run("imports", "show", import_id).stdout
        assert re.findall(r"^conflict +line (\d+)", shown, re.MULTILINE) == [line for _, line in named]
        for text, _ in named:
            assert all(part in shown for part in re.findall(r"\w+ is \S+ in the file and \S+ in the job", text))
        return {int(line) - 2: text for text, line in named}

    def check_row(self, row, item, conflict):
        """A row is a conflict if it was left out, and no job can run with its values."""
        if item["created"] or item.get("replaced"):
            assert conflict is None
            self.accepted[item["id"]] = row.values
            self.withdrawn.discard(item["id"])
            return
        pairs = zip(COLUMNS, row.values, self.accepted[item["id"]], strict=True)
        if differing := {column for column, in_file, in_job in pairs if in_file != in_job}:
            assert conflict, f"{row.cells} is not named, although its job has {self.accepted[item['id']]}"
            assert set(re.findall(r"(\w+) is \S+ in the file", conflict)) == differing
        elif item["id"] in self.withdrawn and state_of(self.job(item["id"])) == "cancelled":
            assert conflict, f"{row.cells} is not named, although its job will not run"
        elif state_of(self.job(item["id"])) != "cancelled":
            assert conflict is None
            self.withdrawn.discard(item["id"])

    def job(self, job_id):
        return next(job for job in self.ledger.jobs() if job["id"] == job_id)

    def cancel(self):
        listed = records(self.ledger.run("imports", "list", "--json"))
        if imports := [one for one in listed if one["added"] != Number("0")]:
            self.cancel_import(self.random.choice(imports)["id"])

    def cancel_under_robot(self):
        """Cancels the import of the row that the robot holds, which then fails and may come up for a retry."""
        if self.robot.held:
            self.cancel_import(self.job(self.robot.held["id"])["import"])
            self.end_attempt(SYSTEM_EXCEPTION)

    def cancel_import(self, import_id):
        print("  cancel", import_id)
        self.ledger.run("imports", "cancel", import_id, "--yes")
        self.withdrawn |= {job["id"] for job in self.ledger.jobs() if job["import"] == import_id}

    def restart_by_filter(self):
        status = self.random.choice(["failed", "business-exception", "system-exception"])
        self.restart_all(status)

    def restart_all(self, status):
        self.ledger.run("jobs", "restart", QUEUE, f"--status={status}", "--yes")
        self.watch_robot()

    def restart_withdrawn_row(self):
        """Asks for a row of a cancelled import, which is refused if another job has its invoice."""
        ended = [job for job in self.ledger.jobs() if state_of(job) in ("failed", "cancelled")]
        if jobs := [job for job in ended if job["id"] in self.withdrawn and self.accepted[job["id"]].number < TYPO]:
            job = self.random.choice(jobs)
            done = self.try_command("jobs", "restart", job["id"])
            print("  restart", job["key"], state_of(job), done.returncode, done.stderr)
            if done.returncode == 0:
                self.withdrawn.discard(job["id"])
                self.watch_robot()

    def watch_robot(self):
        """Waits until the robot holds a row or has none left, and checks the attempt that has started."""
        if not self.robot.held and (job := self.robot.wait_for_attempt()):
            values = Values.of(job["payload"])
            print("  the robot starts", job["key"], job["id"])
            assert job["id"] not in self.withdrawn, f"an attempt has started with a cancelled file's {values}"
            assert values == self.accepted[job["id"]]
            assert not job["key"] or int(job["key"].split("|")[0]) == values.number

    def end_attempt(self, exit_code):
        values = Values.of(self.robot.held["payload"])
        if exit_code == SUCCESS and values.number >= TYPO:
            exit_code = BUSINESS_EXCEPTION
        print("  the robot ends", self.robot.held["key"], "with", exit_code)
        if exit_code == SUCCESS:
            assert values.invoice not in self.booked, f"{values.invoice} is booked twice"
            self.booked[values.invoice] = values
        self.robot.release(exit_code)
        self.watch_robot()

    def work(self):
        for _ in range(2):
            if self.robot.held:
                self.end_attempt(self.random.choice([SUCCESS, SYSTEM_EXCEPTION, BUSINESS_EXCEPTION]))

    def book_the_rest(self):
        while self.robot.held:
            self.end_attempt(SUCCESS)

    def restore_failed_keys(self):
        """Spells the numbers of the failed rows as their jobs do, as the hint about their spelling says."""
        failed = {self.accepted[job["id"]].invoice: job for job in self.ledger.jobs() if state_of(job) == "failed"}
        for nth, row in enumerate(self.sheet):
            if job := failed.get(row.values.invoice):
                self.sheet[nth] = row.with_number(job["payload"]["Invoice"])

    def finish(self):
        """Sends the sheet a last time and books all that is left. Then corrects the conflicts that are not booked."""
        self.correct_numbers()
        self.book_the_rest()
        self.restore_failed_keys()
        conflicts = self.send(self.sheet, "--replace-failed")
        self.restart_all("failed")
        self.book_the_rest()
        for index, row in enumerate(self.sheet):
            assert self.booked.get(row.values.invoice) == row.values or index in conflicts, row.cells
        for row, conflict in ((self.sheet[index], conflict) for index, conflict in conflicts.items()):
            if row.values.invoice not in self.booked:
                self.correct_job(self.job(re.search(r"\((\S+)\)$", conflict)[1]), row)
                self.book_the_rest()

    def live_through_a_month_end(self, *fixed):
        steps = [self.add_row, self.save_again, self.restore_zeros, self.send_wrong_sheet, self.cancel]
        steps += [self.add_mistyped_row, self.correct_numbers, self.add_second_vendor, self.cancel_under_robot]
        steps += [self.restart_by_filter, self.restart_withdrawn_row]
        steps += [self.send_sheet, self.correct, self.work] * 2
        for step in [*(getattr(self, name) for name in fixed), *self.random.choices(steps, k=24), self.finish]:
            print(step.__name__, [row.cells for row in self.sheet])
            step()
        assert sorted(self.booked) == sorted(row.values.invoice for row in self.sheet)


class TrustingClerk(Clerk):
    """Gives no option until a question offers it. Its sheets have a title and a total, as exports do."""

    def __init__(self, ledger, robot, seed, has_key):
        super().__init__(ledger, robot, seed)
        self.key_options = ["--map=key=Invoice"] if has_key else []
        self.answers = [f"{flag} {value}" for flag, value in self.stated.items()]
        self.answers += ["--skip repeats", "--skip totals", "--map key=Invoice"]

    def write(self, rows):
        total = Row(["", "Total", f"{sum(row.amount for row in rows):.2f}", ""], Decimal(0), DAYS[0])
        if self.is_german:
            total = replace(total, cells=[cell.replace(".", ",") for cell in total.cells])
        path = super().write([*rows, total])
        path.write_text("Open invoices\n\n" + path.read_text())
        return path

    def send(self, rows, *options):
        before = self.ledger.jobs()
        done = self.try_command("jobs", "import", QUEUE, self.write(rows), *options)
        print(" ", *options, [row.cells for row in rows], done.stderr, sep="\n")
        if questions := done.stderr.split("question: ")[1:]:
            assert done.returncode == 2 and {job["id"] for job in self.ledger.jobs()} == {job["id"] for job in before}
            answers = [next(answer for answer in self.answers if f"\n  {answer} " in text) for text in questions]
            return self.send(rows, *options, *" ".join(answers).split())
        assert done.returncode == 0, done.stderr
        for job in self.ledger.jobs()[len(before) :]:
            self.accepted[job["id"]] = Values.of(job["payload"])
            assert self.accepted[job["id"]] in [row.values for row in rows]
        self.watch_robot()
        return self.ledger.jobs()[len(before) :]

    def send_sheet(self):
        # After the first time, the clerk relies on being asked for the key.
        self.send(self.sheet, *self.key_options)
        self.key_options = []

    def choose_key(self):
        self.key_options = ["--map=key=Invoice"]
        self.send_sheet()

    def send_wrong_sheet(self):
        """Sends other values, and cancels the import before any of them is booked."""
        if added := self.send([self.typed(*row.cells[:2]) for row in self.sheet], *self.key_options):
            self.cancel_import(added[0]["import"])
            if self.robot.held and self.robot.held["id"] in self.withdrawn:
                self.end_attempt(SYSTEM_EXCEPTION)

    def correct(self):
        """Corrects a failed job, and later the sheet."""
        if failed := [job for job in self.open_jobs() if state_of(job) == "failed"]:
            job = self.random.choice(failed)
            nth = [row.values.invoice for row in self.sheet].index(self.accepted[job["id"]].invoice)
            mended = self.typed(*self.sheet[nth].cells[:2])
            self.correct_job(job, mended)
            self.random.choice([self.send_sheet, self.work])()
            self.sheet[nth] = mended

    def open_jobs(self):
        return [job for job in self.ledger.jobs() if job["id"] not in self.withdrawn]

    def live_through_a_month_end(self, *further):
        steps = [self.add_row, self.save_again, self.restore_zeros, self.send_wrong_sheet, self.restart_by_filter]
        steps += [self.send_sheet, self.correct, self.work] * 2 + [getattr(self, name) for name in further]
        for step in [*self.random.choices(steps, k=24), self.send_sheet, self.book_the_rest]:
            print(step.__name__, [row.cells for row in self.sheet])
            step()
        self.restart_all("failed")
        self.book_the_rest()
        assert self.booked == {row.values.invoice: row.values for row in self.sheet}


@pytest.fixture
def robot(ledger):
    with closing(Robot(ledger)) as robot:
        yield robot


@pytest.mark.parametrize("seed", SEEDS)
def test_each_invoice_is_booked_once_with_its_values(ledger, robot, seed):
    Clerk(ledger, robot, seed).live_through_a_month_end()


@pytest.mark.parametrize("seed", SEEDS[: (len(SEEDS) + 1) // 2])
@pytest.mark.parametrize("key", ["at once", "later", "never"])
def test_each_invoice_is_booked_once_with_the_defaults(ledger, robot, seed, key):
    clerk = TrustingClerk(ledger, robot, seed, has_key=key == "at once")
    clerk.live_through_a_month_end(*["choose_key"] * (key == "later"))


def test_each_invoice_is_booked_once_after_every_kind_of_mistake(ledger, robot):
    fixed = ["send_wrong_sheet", "work", "cancel_under_robot", "restart_by_filter", "send_sheet"]
    fixed += ["add_mistyped_row", "correct_numbers", "book_the_rest", "add_mistyped_row", "correct_numbers"]
    fixed += ["send_sheet", "add_second_vendor", "send_wrong_sheet"]
    Clerk(ledger, robot, FIRST_SEED).live_through_a_month_end(*fixed)


def test_each_invoice_is_booked_once_through_libreoffice(ledger, robot, calc):
    fixed = ["send_wrong_sheet", "work", "cancel", "save_again", "send_sheet", "work", "correct"]
    Clerk(ledger, robot, FIRST_SEED, calc).live_through_a_month_end(*fixed)
