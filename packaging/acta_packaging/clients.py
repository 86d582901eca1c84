"""The clients' packages. Each is built from a copy, so that a build cannot disturb tests in the checkout."""

import shutil
import tempfile
from pathlib import Path

from . import tools
from .project import LICENCES, ROOT, TARGET_FOLDER, run


def write_python(out: Path) -> None:
    source = ROOT / "clients" / "python"
    with tempfile.TemporaryDirectory(prefix="acta-client-") as temporary:
        copy = Path(temporary)
        shutil.copytree(source / "src", copy / "src", ignore=shutil.ignore_patterns("__pycache__"))
        for file in [source / "pyproject.toml", *LICENCES]:
            shutil.copy(file, copy)
        tools.build_wheel(copy, out)


def write_typescript(out: Path) -> None:
    source = ROOT / "clients" / "typescript"
    # The copy is kept for its node_modules. The client's build takes the licences from two folders above it.
    checkout = TARGET_FOLDER / "tools" / "package-typescript"
    copy = checkout / "clients" / "typescript"
    for folder in ["src", "scripts"]:
        shutil.rmtree(copy / folder, ignore_errors=True)
        shutil.copytree(source / folder, copy / folder)
    for file in [".npmrc", "README.md", "package.json", "package-lock.json", "tsconfig.json"]:
        shutil.copy(source / file, copy)
    for licence in LICENCES:
        shutil.copy(licence, checkout)

    wanted = (copy / "package-lock.json").read_bytes()
    record = copy / "node_modules" / ".installed"
    if not record.exists() or record.read_bytes() != wanted:
        run("npm", "ci", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund", folder=copy)
        record.write_bytes(wanted)
    # Built explicitly, because a user's `ignore-scripts` setting would skip `prepack`.
    run("node", "scripts/build.mjs", folder=copy)
    run("npm", "pack", "--ignore-scripts", "--loglevel=error", "--pack-destination", out, folder=copy)
