"""The binaries of the previous, the current and an imagined next release, and the previous one's source."""

import os
from pathlib import Path

from support import REPOSITORY, run

UPGRADES = ["PREVIOUS CURRENT", "CURRENT NEXT"]


def binaries(releases):
    return [os.path.abspath(os.environ[f"ACTA_TEST_{release}"]) for release in releases.split()]


def extract_previous(folder):
    commit = Path(__file__).with_name("previous").read_text().strip()
    archive = folder / "release.tar"
    run("git", "archive", "--output", archive, commit, cwd=REPOSITORY)
    run("tar", "-xf", archive, cwd=folder)
    archive.unlink()
    return folder
