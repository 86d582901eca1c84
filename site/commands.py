"""A page for each command, from the binary's help."""

import re
import subprocess

from support import BINARY

GLOBAL_OPTIONS = re.compile(r"^Global options:\n(?:(?: .*)?\n)*", re.MULTILINE)
# Under whichever heading. Unlike an example, a command's name is followed by at least two spaces.
SUBCOMMAND = re.compile(r"^  ([a-z][a-z-]*)  +\S", re.MULTILINE)


def read_help(*command: str) -> str:
    # The help shows the values of environment variables, which must not be published.
    return subprocess.check_output([BINARY, *command, "--help"], env={}, text=True)


def section(command: list[str]) -> str:
    """Describes a command, and then its subcommands."""
    about, _, usage = GLOBAL_OPTIONS.sub("", read_help(*command)).partition("Usage:")
    heading = f"{'#' * len(command)} {' '.join(command)}"
    subcommands = [section([*command, name]) for name in SUBCOMMAND.findall(usage)]
    return "\n\n".join([heading, about.strip(), f"```text\nUsage: {usage.strip()}\n```", *subcommands])


def pages() -> dict[str, str]:
    overview = read_help()
    first = {"orchestrator": f"# Overview and global options\n\n```text\n{overview}```"}
    return first | {name: section([name]) for name in sorted(SUBCOMMAND.findall(overview))}
