"""The binaries of the previous, the current and an imagined next release, and the previous one's source."""

import os
import subprocess
from functools import cache
from pathlib import Path

from support import REPOSITORY, run

RELEASE_0_3 = "b9f4055"
UPGRADES = ["PREVIOUS CURRENT", "CURRENT NEXT"]


def binaries(releases):
    return [os.path.abspath(os.environ[f"ACTA_TEST_{release}"]) for release in releases.split()]


@cache
def binary_of(commit):
    """Builds the binary of an earlier release."""
    return subprocess.check_output([Path(__file__).with_name("build"), commit], text=True).strip()


def extract_previous(folder):
    commit = Path(__file__).with_name("previous").read_text().strip()
    archive = folder / "release.tar"
    run("git", "archive", "--output", archive, commit, cwd=REPOSITORY)
    run("tar", "-xf", archive, cwd=folder)
    archive.unlink()
    return folder
