"""The projects that `orchestrator init` writes, installed from the packages and used as their READMEs say."""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path

import pytest

import acta
from support import REPOSITORY, TIMEOUT, Server, run, tool
from support.server import reserve_port

from .machine import DIST, Machine, package

TEMPLATES = REPOSITORY / "crates/orchestrator/templates"
TOOLS = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target") / "tools"
PRETTIER = TOOLS / "package-typescript/clients/typescript/node_modules/.bin/prettier"

REPLACE = """
import pathlib, sys
path, old, new = pathlib.Path(sys.argv[1]), *sys.argv[2:]
assert path.read_text().count(old) == 1, old
path.write_text(path.read_text().replace(old, new))
"""

# Its job ends only once the worker's own process has got SIGTERM.
SLOW_HANDLER = """
import { existsSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
process.on("SIGTERM", () => writeFileSync("signalled", ""));
worker.handle("slow", async ({ raw }) => {
  console.log(JSON.stringify({ leaseMs: Date.parse(`${raw.leaseExpiresAt}`) - Date.parse(`${raw.claimedAt}`) }));
  while (!existsSync("signalled")) await setTimeout(10);
});
"""


class Project:
    def __init__(self, machine: Machine, template: str) -> None:
        self.machine = machine
        self.folder = machine.folder / "my project"
        programs = machine.folder / "programs"
        run("tar", "-xzf", package("acta-orchestrator-*.tar.gz"), "-C", programs, "--strip-components=1")
        (programs / "python3").symlink_to(Path(sys.executable).resolve())
        # The space shows whether the commands quote the path.
        packages = machine.folder / "the packages"
        packages.symlink_to(DIST)

        done = machine.run("orchestrator", "init", template, self.folder, "--packages", packages)
        self.readme = (self.folder / "README.md").read_text()
        self.blocks: list[tuple[str, str]] = re.findall(r"```(\w+)\n(.*?)```", self.readme, re.DOTALL)
        _, first_commands = self.blocks[0]
        for command in first_commands.splitlines():
            assert command in done.stdout + done.stderr

    def follow_readme(self, *, fix_in: str) -> str:
        """Run its commands in one shell, apply its diff on the way, and return the output."""
        script = ""
        for language, text in self.blocks:
            if language == "sh":
                script += text
            elif language == "diff":
                assert f"`{fix_in}`:\n\n```diff" in self.readme
                old, new = (line[1:] for line in text.splitlines())
                script += "orchestrator --json jobs show INV-2 > ../failed.json\n"
                script += shlex.join([sys.executable, "-c", REPLACE, fix_in, old, new]) + "\n"

        # The default port may belong to another server.
        address = f"127.0.0.1:{reserve_port(self)}"
        output = self.shell(script.replace("orchestrator serve", f"orchestrator serve --listen {address}") + "wait")

        failure = json.loads((self.machine.folder / "failed.json").read_text())["exception"]
        assert failure["code"] == "unknown-country"
        assert ("text", failure["message"] + "\n") in self.blocks
        assert failure["message"] in output
        assert "Traceback" not in output
        return output

    def shell(self, script: str) -> str:
        # A server that a failed script leaves in the background would keep a pipe open.
        log = self.machine.folder / "shell.log"
        with log.open("w") as output:
            shell = subprocess.Popen(
                [tool("sh"), "-ec", script],
                cwd=self.folder,
                env=self.machine.env,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        try:
            assert shell.wait() == 0, log.read_text()
        finally:
            with suppress(ProcessLookupError):
                os.killpg(shell.pid, signal.SIGKILL)
        return log.read_text()

    def outputs(self) -> dict[str, object]:
        jobs = map(json.loads, self.shell("orchestrator --json jobs list").splitlines())
        return {job["key"]: job.get("output") for job in jobs}


def test_the_python_project(machine: Machine, registry: str) -> None:
    project = Project(machine, "python")
    # Only this step uses the real index.
    wheels = machine.folder / "wheels"
    run(sys.executable, "-m", "pip", "download", "--dest", wheels, package("acta_client-*.whl"), "pytest")
    machine.env |= {"PIP_INDEX_URL": registry, "PIP_FIND_LINKS": str(wheels)}

    assert "2 passed" in project.follow_readme(fix_in="jobs.py")
    assert project.outputs() == {"INV-1": 11_900, "INV-2": 12_000}


def test_the_typescript_project(machine: Machine, registry: str) -> None:
    project = Project(machine, "typescript")
    run(PRETTIER, "--check", "--print-width=120", "src", "package.json", "tsconfig.json", cwd=project.folder)
    # Only this step uses the real registry, for the compiler.
    assert "acta" not in (project.folder / "package.json").read_text()
    run("npm", "install", "--ignore-scripts", "--no-audit", "--prefer-offline", cwd=project.folder)
    machine.env |= {"npm_config_registry": registry, "npm_config_audit": "false"}

    output = project.follow_readme(fix_in="src/jobs.ts")
    assert "the total is 12000 cents" in output
    assert "pass 2" in output
    assert "jobs.ts:" not in output, "an expected failure printed a stack trace"
    assert project.outputs() == {"INV-1": 11_900, "INV-2": 12_000}
    check_that_sigterm_to_npm_lets_a_job_finish(project)


def check_that_sigterm_to_npm_lets_a_job_finish(project: Project) -> None:
    run(sys.executable, "-c", REPLACE, project.folder / "src/worker.ts", "await worker", SLOW_HANDLER + "await worker")
    machine = project.machine
    with closing(Server(machine.folder / "ledger", binary=machine.folder / "programs/orchestrator")) as server:
        machine.env["ACTA_URL"] = server.url
        client = acta.Client(server.url)
        job = client.queue("plain/invoices").enqueue(name="slow")
        with machine.start("npm", "--prefix", project.folder, "run", "--silent", "worker") as npm:
            try:
                claim = json.loads(npm.stdout.readline())
                npm.terminate()
                assert npm.wait(TIMEOUT) == 0
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(npm.pid, signal.SIGKILL)
        assert client.job(job.id).state == "succeeded"
    assert claim == {"leaseMs": 20_000}


@pytest.mark.skipif(not os.environ.get("ACTA_LONG"), reason="compiles the library and its dependencies")
def test_the_rust_project(machine: Machine) -> None:
    project = Project(machine, "rust")
    # Cargo needs the real toolchain, a C compiler and the settings of the registry.
    toolchain = re.compile(r"HOME|CARGO_(?!TARGET_DIR).*|RUSTUP_.*|SSL_.*|.*_proxy", re.IGNORECASE)
    machine.env |= {name: value for name, value in os.environ.items() if toolchain.fullmatch(name)}
    machine.env["PATH"] += os.pathsep + os.environ["PATH"]
    machine.env |= {"CARGO_PROFILE_DEV_DEBUG": "false", "CARGO_INCREMENTAL": "0"}

    output = project.follow_readme(fix_in="src/jobs.rs")
    assert "the total is 12000 cents" in output
    assert "2 passed" in output
    assert project.outputs() == {"INV-1": 11_900, "INV-2": 12_000}
    project.shell("cargo clippy --all-targets -- --deny warnings && cargo clean")


def test_the_spreadsheet_project(machine: Machine) -> None:
    project = Project(machine, "spreadsheet")

    assert "Ran 2 tests" in project.follow_readme(fix_in="invoices.csv")
    assert project.outputs() == {"INV-1": {"total": 11_900}, "INV-2": {"total": 12_000}, "INV-3": {"total": 3_025}}
    assert (project.folder / "report.xlsx").exists()


def test_the_python_sources_pass_the_linters(tmp_path: Path) -> None:
    folders = [TEMPLATES / "python", TEMPLATES / "spreadsheet"]
    options = ["--no-cache", "--config", REPOSITORY / "clients/python/pyproject.toml"]
    for folder in folders:
        run(sys.executable, "-m", "ruff", "check", *options, cwd=folder)
        run(sys.executable, "-m", "ruff", "format", "--check", *options, cwd=folder)
    run(sys.executable, "-m", "mypy", "--strict", *folders, cwd=tmp_path)


def test_the_rust_sources_are_formatted() -> None:
    run("rustfmt", "--edition", "2024", "--check", TEMPLATES / "rust/src/main.rs")
