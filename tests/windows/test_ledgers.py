"""Ledgers, files and the server."""

import csv
import io
import json
import os
import shutil
import urllib.request
from pathlib import Path

import pytest

from support import wait_for

REPOSITORY = Path(__file__).resolve().parents[2]


def test_the_example_runs_and_its_ledger_can_be_backed_up(any_ledger):
    shutil.copytree(REPOSITORY / "examples/windows", any_ledger.folder / "example")
    assert 'output {"orders": 3, "units": 57}' in any_ledger.run("run", "example\\job.json")
    (any_ledger.folder / "example/orders.csv").unlink()
    assert "business exception: there is no file orders.csv" in any_ledger.run("run", "example/job.json", code=1)
    any_ledger.run("doctor")
    any_ledger.run("backup", "saved")
    saved = any_ledger.folder / "saved"
    if saved.is_file():
        any_ledger.write("restored/acta.db", saved.read_bytes())
    else:
        saved.rename(any_ledger.folder / "restored")
    assert len(any_ledger.run("--root", "restored", "jobs", "list", "--json").splitlines()) == 2


def test_two_workers_run_each_job_once_and_lanes_in_order(any_ledger):
    any_ledger.robot(">>%ACTA_KEY:~0,1%.txt echo %ACTA_KEY%")
    keys = {lane: [f"{lane}{number}" for number in range(8)] for lane in "abcd"}
    items = [{"key": key, "lane": lane, "payload": {}} for lane in keys for key in keys[lane]]
    any_ledger.write("items.csv", "\n".join(["Key,Lane", *(f"{item['key']},{item['lane']}" for item in items)]))
    any_ledger.add("jobs/work", "--from", "items.csv", "--map", "key=Key", "--map", "lane=Lane")
    worker = ["worker", "--queue", "jobs/work", "--jobdefs", "robot", "--robots", "2", "--once"]
    for process in [any_ledger.start(*worker), any_ledger.start(*worker)]:
        _, errors = process.communicate(timeout=300)
        # The code is 4 for a worker that found every lane taken.
        assert process.returncode in (0, 4), errors
    assert any_ledger.states("jobs/work") == {"succeeded": 32}
    assert {lane: (any_ledger.folder / f"robot/{lane}.txt").read_text().split() for lane in keys} == keys


def test_a_sheet_is_imported_drained_and_exported(any_ledger):
    any_ledger.write("März.csv", "Invoice;Customer\r\nA-1;Müller\r\nA-2;Okafor & Sons\r\n".encode("utf-16"))
    any_ledger.robot('if "%ACTA_KEY%"=="A-2" exit /b 65', '>"%ACTA_RESULT_FILE%" echo {"paid": 12}')
    any_ledger.add("transactions/work", "--from", "März.csv", "--map", "key=Invoice")
    drained = any_ledger.run("drain", "--queue", "transactions/work", "--processor", "robot/job.json")
    assert "successful 1, business exceptions 1" in drained
    for name in ["report.xlsx", "report.csv", "report.csv"]:
        any_ledger.run("jobs", "export", "--queue", "transactions/work", "--output", name)
    rows = list(csv.DictReader(io.StringIO((any_ledger.folder / "report.csv").read_text(encoding="utf-8-sig"))))
    cells = [(row["payload.Customer"], row["output.paid"]) for row in rows]
    assert cells == [("Müller", "12"), ("Okafor & Sons", "")]
    assert "Müller" in any_ledger.add("transactions/again", "--from", "report.xlsx", "--dry-run")


def test_the_server_runs_a_job_from_its_api_and_shows_it(any_ledger):
    any_ledger.robot('>"%ACTA_RESULT_FILE%" echo 4711')
    url = any_ledger.serve("--jobdefs", "robot")
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def call(path, body=None):
        request = urllib.request.Request(url + path, body, {"content-type": "application/json"})
        with direct.open(request, timeout=120) as response:
            return response.read().decode()

    (item,) = json.loads(call("/queues/jobs/work/items", b'{"items": [{"name": "work", "payload": 1}]}'))["items"]
    assert wait_for("the output", lambda: json.loads(call(f"/jobs/{item['id']}")).get("output")) == 4711
    assert "4711" in call(f"/ui/jobs/{item['id']}")


def test_a_remote_robot_receives_a_file_and_returns_one(machine):
    content = os.urandom(1_200_000)
    machine.write("März 2026.pdf", content)
    machine.robot('copy /b "%ACTA_INPUT_DIR%\\*.pdf" "%ACTA_OUTPUT_DIR%"', 'ren "%ACTA_OUTPUT_DIR%\\*.pdf" copy.pdf')
    job = machine.add("jobs/work", "--attach", "März 2026.pdf")
    token = machine.run("tokens", "create", "desk", "--grant", "consume=jobs/work")
    # As Windows PowerShell's `>` saves it.
    machine.write("token", token.replace("\n", "\r\n").encode("utf-16"))
    url = machine.serve()
    remote = ["--server", url, "--token-file", "token"]
    machine.run(*remote, "worker", "--queue", "jobs/work", "--jobdefs", "robot", "--robots", "1", "--once")
    assert machine.states("jobs/work") == {"succeeded": 1}
    machine.run("jobs", "attachments", job, "--save", "saved")
    saved = {path.name: path.read_bytes() == content for path in (machine.folder / "saved").iterdir()}
    assert saved == {"März 2026.pdf": True, "copy.pdf": True}


@pytest.mark.parametrize("name", ["con", "NUL", "aux.daily", "com1", "last."])
def test_a_queue_with_a_reserved_name_works_or_is_refused(any_ledger, name):
    adding = any_ledger.start("buildout", "add", "--queue", f"jobs/{name}", "--payload", "1")
    _, errors = adding.communicate(timeout=300)
    # Which names are devices depends on the version of Windows.
    if adding.returncode == 0:
        assert any_ledger.states(f"jobs/{name}") == {"ready": 1}
        assert name in any_ledger.run("queues", "list")
    else:
        assert (any_ledger.environment["TS_QUEUE_PROVIDER"], adding.returncode) == ("file", 2), errors
        assert "Windows reserves it" in errors and name != "last."
    any_ledger.add("jobs/other", "--payload", "1")
    any_ledger.run("doctor")
