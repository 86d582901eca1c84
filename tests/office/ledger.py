"""The command line, on a ledger with one queue."""

import json
import subprocess
from dataclasses import dataclass

from support import BINARY, DEADLINE_S, ENVIRONMENT

QUEUE = "--queue=transactions/invoices"


@dataclass(frozen=True)
class Number:
    """A JSON number with its spelling, so that 4.10 equals neither 4.1 nor "4.10"."""

    text: str


def to_json(value):
    if isinstance(value, dict):
        return "{" + ",".join(f"{json.dumps(name)}:{to_json(member)}" for name, member in value.items()) + "}"
    return value.text if isinstance(value, Number) else json.dumps(value, ensure_ascii=False)


def records(done):
    return [json.loads(line, parse_int=Number, parse_float=Number) for line in done.stdout.splitlines()]


class Ledger:
    def __init__(self, folder):
        self.folder, self.root = folder, folder / "ledger"
        self.command = [BINARY, "--root", self.root]
        self.options = {"cwd": folder, "env": ENVIRONMENT | {"USER": "clerk"}}

    def run(self, *arguments, status=0, stdin=""):
        command = [*self.command, *arguments]
        done = subprocess.run(
            command, input=stdin, capture_output=True, encoding="utf-8", timeout=DEADLINE_S, **self.options
        )
        assert done.returncode == status, done.stdout + done.stderr
        return done

    def write(self, name, text, encoding="utf-8"):
        (self.folder / name).write_bytes(text.encode(encoding))
        return self.folder / name

    def set_schema(self, properties):
        schema = self.write("schema.json", json.dumps({"type": "object", "properties": properties}))
        self.run("queues", "set", QUEUE, "--schema", schema)

    def add(self, file, *arguments, **options):
        return self.run("buildout", "add", QUEUE, "--from", file, *arguments, **options)

    def add_failed(self, payloads):
        self.add("-", stdin="\n".join(to_json({"key": key, "payload": payload}) for key, payload in payloads.items()))
        self.work(failures=len(payloads))

    def work(self, successes=0, failures=0):
        items = records(self.run("buildout", "claim", QUEUE, "--robot=robot", f"--count={successes + failures}"))
        for item in items[:successes]:
            self.run("buildout", "complete", item["id"], "--robot=robot")
        for item in items[successes:]:
            self.run("buildout", "fail", item["id"], "--robot=robot", "--business", "--reason=unknown account")

    def export(self, extension):
        report = self.folder / f"report.{extension}"
        self.run("jobs", "export", QUEUE, "--status=failed", "--output", report)
        return report

    def jobs(self):
        """Oldest first."""
        return records(self.run("jobs", "export", "--format=jsonl"))

    def payloads(self):
        return [job["payload"] for job in self.jobs()]

    def last_import(self):
        return records(self.run("imports", "list", "--json"))[0]["id"]
