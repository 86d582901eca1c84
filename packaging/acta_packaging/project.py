"""The checkout's folders, and how its programs are run."""

import os
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET_FOLDER = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
LICENCES = [ROOT / "LICENSE-APACHE", ROOT / "LICENSE-MIT"]

# `orchestrator` and `acta` belong to others in the public registries.
NAME = "acta-orchestrator"
SUMMARY = "The command line, server and dashboard of the Acta job queue"


class PackagingError(Exception):
    """A failure that is reported without a traceback."""


def run(program: str | Path, *arguments: str | Path, folder: Path = ROOT, env: Mapping[str, str] | None = None) -> str:
    """Return a program's standard output. Its standard error goes to ours, and `env` adds to our environment."""
    # On Windows, only `which` finds `npm.cmd`.
    path = shutil.which(str(program))
    if path is None:
        raise PackagingError(f"{program} was not found; docs/reference/packages.md lists what ./package needs")
    environment = {**os.environ, **(env or {})}
    done = subprocess.run([path, *arguments], cwd=folder, env=environment, stdout=subprocess.PIPE, encoding="utf-8")
    if done.returncode:
        command = " ".join(map(str, [program, *arguments]))
        raise PackagingError(f"`{command}` exited with {done.returncode}\n{done.stdout}".rstrip())
    return done.stdout
