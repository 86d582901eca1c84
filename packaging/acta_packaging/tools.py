"""The pinned build tools, in a virtual environment under the target folder."""

import os
import sys
import threading
from pathlib import Path

from .project import ROOT, TARGET_FOLDER, run

_FOLDER = TARGET_FOLDER / "tools" / "package"
_PROGRAMS = _FOLDER / ("Scripts" if os.name == "nt" else "bin")
_REQUIREMENTS = ROOT / "packaging" / "requirements.txt"
# Packages are built in parallel.
_INSTALLING = threading.Lock()


def program(name: str) -> Path:
    """The path of a tool. Installs the tools if they are missing or their pins have changed."""
    with _INSTALLING:
        _install()
    return _path(name)


def build_wheel(project: Path, out: Path) -> None:
    script = "import sys, hatchling.build; hatchling.build.build_wheel(sys.argv[1])"
    run(program("python"), "-c", script, out, folder=project)


def _install() -> None:
    record = _FOLDER / "installed"
    wanted = f"{sys.version}\n{_REQUIREMENTS.read_text(encoding='utf-8')}"
    # `exists` follows the link to the interpreter, which may have been removed.
    if not (_path("python").exists() and record.exists() and record.read_text(encoding="utf-8") == wanted):
        run(sys.executable, "-m", "venv", "--clear", _FOLDER)
        run(_path("python"), "-m", "pip", "install", "--disable-pip-version-check", "--requirement", _REQUIREMENTS)
        record.write_text(wanted, encoding="utf-8")


def _path(name: str) -> Path:
    return _PROGRAMS / (f"{name}.exe" if os.name == "nt" else name)
