"""Each test takes a row through the schema, the jobdef and the robot, on a temporary ledger."""

import csv
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

PROJECT = Path(__file__).resolve().parent
QUEUE = "transactions/invoices"


def process(row: str) -> dict[str, str]:
    """Return the report's line for a row of the spreadsheet."""
    # Without these variables and the project's orchestrator.toml, a test cannot reach your real ledger.
    env = {name: value for name, value in os.environ.items() if not name.startswith(("ORCHESTRATOR_", "TS_QUEUE_"))}
    with tempfile.TemporaryDirectory() as folder:

        def orchestrator(*arguments: str | Path) -> str:
            return subprocess.check_output(["orchestrator", *arguments], cwd=folder, env=env, encoding="utf-8-sig")

        Path(folder, "rows.csv").write_text(f"key,country,cents\n{row}\n", encoding="utf-8")
        orchestrator("queues", "set", QUEUE, "--schema", PROJECT / "schema.json")
        orchestrator("jobs", "import", "rows.csv", "--queue", QUEUE)
        orchestrator("drain", "--jobdefs", PROJECT / "jobdefs")
        report = orchestrator("jobs", "export", "--queue", QUEUE, "--format", "csv")
    return next(csv.DictReader(report.splitlines()))


class RobotTest(unittest.TestCase):
    def test_tax_is_added(self) -> None:
        self.assertEqual(process("INV-1,DE,10000")["output.total"], "11900")

    def test_an_unknown_country_fails(self) -> None:
        self.assertEqual(process("INV-1,XX,10000")["status"], "business-exception")
