"""The sources of the Rust libraries, for a project that depends on them by path."""

import re
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

from .containers import Member, write_tar
from .project import LICENCES, run
from .release import Release

_CRATES = ["acta", "acta-core", "acta-import", "acta-ops", "acta-server", "acta-store"]
# Inside a user's workspace the crates become members of it, so `cargo test --workspace` would build their tests.
# Those need the rest of the repository.
_OMITTED_FILES = ("tests/", "examples/", "Cargo.toml.orig", ".cargo_vcs_info.json")
_OMITTED_TABLE = re.compile(r"\[\[(test|example)\]\]|\[(target\..+\.)?dev-dependencies\b")
_WITHOUT_TESTS = "test = false\ndoctest = false\nbench = false\n"


def write(release: Release, out: Path) -> None:
    name = f"acta-rust-{release.version}"
    members = []
    with tempfile.TemporaryDirectory(prefix="acta-crates-") as folder:
        # Cargo writes manifests that need no workspace, and copies each `readme` into its crate.
        options = ["--quiet", "--no-verify", "--allow-dirty", "--exclude-lockfile", "--target-dir", folder]
        run("cargo", "package", *options, *(f"--package={crate}" for crate in _CRATES))
        for crate in _CRATES:
            packaged = Path(folder, "package", f"{crate}-{release.version}.crate")
            members += [Member(f"{name}/{crate}/{path}", content) for path, content in _files(packaged)]
    write_tar(out / f"{name}.tar.gz", members)


def _files(packaged: Path) -> Iterator[tuple[str, bytes]]:
    for licence in LICENCES:
        yield licence.name, licence.read_bytes()
    with tarfile.open(packaged) as tar:
        for entry in tar:
            path = entry.name.partition("/")[2]
            file = tar.extractfile(entry)
            if file is None or path.startswith(_OMITTED_FILES):
                continue
            content = file.read()
            yield path, _adapt_manifest(content.decode()).encode() if path == "Cargo.toml" else content


def _adapt_manifest(manifest: str) -> str:
    """Leave the tests out, and give our crates their paths back: in a registry, the names may be someone else's."""
    _comment, *tables = re.split(r"(?m)^(?=\[)", manifest)
    manifest = "".join(table for table in tables if not _OMITTED_TABLE.match(table))
    for crate in _CRATES:
        header = f"dependencies.{crate}]\n"
        manifest = manifest.replace(header, f'{header}path = "../{crate}"\n')
    manifest = manifest.replace("\ntest = false\n", "\n")
    return manifest.replace("[lib]\n", f"[lib]\n{_WITHOUT_TESTS}")
