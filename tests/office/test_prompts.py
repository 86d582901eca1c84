"""On a terminal, a command that destroys something asks first, with counts."""

import os
import pty
import subprocess
from contextlib import suppress

import pytest

from support import DEADLINE_S

from .ledger import QUEUE, records

END_OF_INPUT = "\x04"


def on_terminal(ledger, arguments, typed):
    """Returns what the terminal shows."""
    ours, theirs = pty.openpty()
    with open(ours, "r+b", buffering=0) as terminal:
        terminal.write(typed.encode())
        streams = dict.fromkeys(["stdin", "stdout", "stderr"], theirs)
        done = subprocess.run([*ledger.command, *arguments], timeout=DEADLINE_S, **streams, **ledger.options)
        os.close(theirs)
        shown = b""
        # Linux reports a terminal's end as an error.
        with suppress(OSError):
            while chunk := terminal.read(4096):
                shown += chunk
    assert done.returncode == 0, shown
    return shown.decode()


def check_asks(ledger, arguments, counts, uses_flag):
    """Passes --yes, or else declines in several ways before it accepts."""
    if uses_flag:
        assert "[y/N]" not in on_terminal(ledger, [*arguments, "--yes"], "n\n")
        return
    before = state(ledger)
    for typed in ("n\n", "\n", END_OF_INPUT):
        shown = on_terminal(ledger, arguments, typed)
        assert all(part in shown for part in (counts, "[y/N]", "nothing was changed")), shown
    assert state(ledger) == before
    on_terminal(ledger, arguments, "y\n")


def state(ledger):
    return ledger.jobs(), settings(ledger), ledger.run("audit", "--json").stdout


def settings(ledger):
    return records(ledger.run("queues", "show", QUEUE, "--json"))[0]["settings"]


@pytest.fixture(autouse=True)
def half_done_import(ledger):
    ledger.add(ledger.write("march.csv", "key,amount\n" + "".join(f"A-{nth},10\n" for nth in range(6))))
    ledger.work(successes=1, failures=2)


with_and_without_yes = pytest.mark.parametrize("uses_flag", [False, True])


@with_and_without_yes
def test_deleting_a_queue_with_open_failures(ledger, uses_flag):
    ledger.work(successes=3)
    check_asks(ledger, ["queues", "delete", QUEUE], "6 jobs (0 unfinished, 2 open failures)", uses_flag)
    assert ledger.jobs() == []


def test_force_does_not_skip_the_question(ledger):
    check_asks(
        ledger, ["queues", "delete", QUEUE, "--force"], "6 jobs (3 unfinished, 2 open failures)", uses_flag=False
    )
    assert ledger.jobs() == []


@with_and_without_yes
def test_applying_a_retention(ledger, uses_flag):
    arguments = ["queues", "set", QUEUE, "--retention=1s", "--apply-retention"]
    check_asks(ledger, arguments, "6 jobs (3 unfinished, 2 open failures)", uses_flag)
    assert settings(ledger)["retention"] == "1s"


@with_and_without_yes
def test_cancelling_an_import(ledger, uses_flag):
    check_asks(ledger, ["imports", "cancel", ledger.last_import()], "3 remaining items of march.csv", uses_flag)
    assert "1 succeeded, 2 failed, 3 cancelled" in ledger.run("imports", "list").stdout


def test_a_script_needs_yes_to_cancel_an_import(ledger):
    before = state(ledger)
    assert "--yes" in ledger.run("imports", "cancel", ledger.last_import(), stdin="y\n", status=2).stderr
    assert state(ledger) == before
