"""What the npm launcher passes on, with a script in the place of the binary."""

import json
import os
import signal
import subprocess
import sys

import pytest

from .machine import package

LAUNCHER = "node_modules/acta-orchestrator/orchestrator.cjs"
REPORT_SIGNALS = """
watched = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT}
signal.pthread_sigmask(signal.SIG_BLOCK, watched)
print(os.getpid(), flush=True)
while True:
    received = signal.sigwaitinfo(watched)
    print(received.si_signo, received.si_pid, flush=True)
    if received.si_signo == signal.SIGTERM:
        sys.exit(9)
"""


def install(machine, source, version=None):
    launcher = machine.folder / "node_modules/acta-orchestrator"
    launcher.mkdir(parents=True)
    tarball = package("acta-orchestrator-[0-9]*.tgz")
    subprocess.run(["tar", "-xf", tarball, "-C", launcher, "--strip-components=1"], check=True)
    manifest = json.loads((launcher / "package.json").read_text())
    (name,) = manifest["optionalDependencies"]
    platform = launcher.with_name(name)
    platform.mkdir()
    (platform / "package.json").write_text(json.dumps({"version": version or manifest["version"]}))
    return machine.script(platform / "orchestrator", f"#!{sys.executable}\nimport os, signal, sys\n{source}")


def test_arguments_streams_and_the_exit_code_pass_through(machine):
    install(machine, "print(sys.argv[1:]); sys.stderr.write(sys.stdin.read()); sys.exit(7)")
    arguments = ["--version", "two words", "", "$HOME", "*", "'\"é"]
    done = machine.run(LAUNCHER, *arguments, input="from stdin", status=7)
    assert (done.stdout, done.stderr) == (f"{arguments}\n", "from stdin")


@pytest.mark.parametrize("send", [os.kill, os.killpg])
def test_each_signal_arrives_once(machine, send):
    install(machine, REPORT_SIGNALS)
    with machine.start(LAUNCHER) as launcher:
        assert int(launcher.stdout.readline()) == launcher.pid
        for number in [signal.SIGINT, signal.SIGHUP, signal.SIGQUIT, signal.SIGINT, signal.SIGTERM]:
            send(launcher.pid, number)
            assert launcher.stdout.readline() == f"{number.value} {os.getpid()}\n"
        assert (launcher.stdout.read(), launcher.wait()) == ("", 9)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_the_launcher_dies_of_the_signal_that_killed_the_binary(machine, number):
    install(machine, f"os.kill(os.getpid(), {number.value})")
    machine.run(LAUNCHER, status=-number)


def test_a_binary_of_another_version_is_refused(machine):
    install(machine, "", version="0.0.1")
    assert "has version 0.0.1; expected" in machine.run(LAUNCHER, status=127).stderr


def test_a_binary_that_cannot_run_is_reported(machine):
    install(machine, "").chmod(0o644)
    assert machine.run(LAUNCHER, status=127).stderr.startswith("error: EACCES")
