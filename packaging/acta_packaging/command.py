"""The command line of `./package`, and the order of its steps."""

import argparse
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import archive, binary, build, clients, notices, npm, output, rust, targets, versions, wheel
from .project import LICENCES, ROOT, PackagingError
from .release import Release


def main() -> int:
    parser = argparse.ArgumentParser(prog="./package", description="Build the release packages. Publishes nothing.")
    parser.add_argument("--binary", type=Path, metavar="FILE", help="package this binary instead of building one")
    parser.add_argument("--target", metavar="TRIPLE", help="the Rust target of the binary (default: this machine)")
    parser.add_argument("--out", type=Path, metavar="FOLDER", default=ROOT / "dist", help="default: dist")
    options = parser.parse_args()
    try:
        for path in _package(options.binary, targets.find(options.target), options.out):
            print(f"{path.stat().st_size / 1e6:6.1f} MB  {path}")
    except (PackagingError, OSError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    return 0


def _package(built: Path | None, target: targets.Target, out: Path) -> list[Path]:
    if built is not None and not built.is_file():
        raise PackagingError(f"{built} is not a file")
    # The steps that can refuse come before the long build.
    version = versions.checked_version()
    legal = {path.name: path.read_bytes() for path in LICENCES} | notices.collect(target)
    program = binary.load(built.resolve() if built else build.build(target), target, version)
    if built is None:
        binary.require_portable(program)

    release = Release(version, target, program, legal)
    writers = [archive.write, wheel.write, rust.write, npm.write_platform_package, npm.write_launcher]
    with tempfile.TemporaryDirectory(prefix="acta-package-") as temporary, ThreadPoolExecutor() as pool:
        folder = Path(temporary)
        steps = [pool.submit(writer, release, folder) for writer in writers]
        steps += [pool.submit(writer, folder) for writer in (clients.write_python, clients.write_typescript)]
        for step in steps:
            step.result()
        return output.replace(out, sorted(folder.iterdir()))
