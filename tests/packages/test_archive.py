"""The archive, the checksums, and what every package of the binary holds."""

import hashlib
import os
import re
import subprocess
import tarfile
import zipfile
from pathlib import Path

import pytest

from support import tool

from .machine import DIST, LEGAL, REPOSITORY, package

# The debug binary is linked with this machine's glibc, and has the features of the whole workspace.
release_only = pytest.mark.skipif("ACTA_TEST_PREBUILT" in os.environ, reason="./package did not build this binary")


def output(*command):
    tool(command[0])
    return subprocess.run(command, cwd=REPOSITORY, check=True, stdout=subprocess.PIPE, text=True).stdout


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory):
    folder = tmp_path_factory.mktemp("archive")
    output("tar", "-xf", package("acta-orchestrator-*.tar.gz"), "-C", folder)
    (top,) = folder.iterdir()
    return top


def newest_glibc_symbol(binary):
    versions = re.findall(r"GLIBC_(\d+)\.(\d+)", output("objdump", "--dynamic-syms", binary))
    return max((int(major), int(minor)) for major, minor in versions)


def test_the_checksums_cover_every_package():
    listed = {name: digest for digest, name in map(str.split, (DIST / "SHA256SUMS").read_text().splitlines())}
    assert listed == {path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in DIST.glob("acta*")}
    assert len(listed) == 8


def test_the_archive_runs_the_example(machine, unpacked):
    machine.check_example(unpacked / "orchestrator")


def test_the_binary_is_stripped(unpacked):
    assert not re.search(r"\.symtab|\.debug_(info|line)", output("readelf", "-SW", unpacked / "orchestrator"))


def test_the_wheel_is_tagged_with_the_glibc_that_it_needs(unpacked):
    major, minor = max((2, 17), newest_glibc_symbol(unpacked / "orchestrator"))
    assert f"manylinux_{major}_{minor}_" in package("acta_orchestrator-*.whl").name


@release_only
def test_a_release_needs_only_glibc_2_17_and_names_no_home_folder(unpacked):
    binary = unpacked / "orchestrator"
    assert newest_glibc_symbol(binary) <= (2, 17)
    for library in re.findall(r"NEEDED +(\S+)", output("objdump", "--private-headers", binary)):
        assert re.match(r"(libc|libm|libdl|libpthread|librt|libutil)\.so|ld-linux", library)
    assert bytes(Path.home() / ".cargo") not in binary.read_bytes()


def test_the_wheel_and_the_npm_package_hold_the_files_of_the_archive(unpacked):
    expected = {path.name: hashlib.sha256(path.read_bytes()).digest() for path in unpacked.iterdir()}
    assert expected.keys() >= LEGAL
    with zipfile.ZipFile(package("acta_orchestrator-*.whl")) as wheel:
        found = {Path(name).name: hashlib.sha256(wheel.read(name)).digest() for name in wheel.namelist()}
    assert found.items() >= expected.items()
    with tarfile.open(package("acta-orchestrator-linux-*.tgz")) as tar:
        found = {Path(entry.name).name: hashlib.sha256(tar.extractfile(entry).read()).digest() for entry in tar}
    assert found.items() >= expected.items()


@release_only
def test_the_notices_have_a_text_for_every_crate_that_the_binary_names(unpacked):
    _, texts = (unpacked / "THIRD-PARTY-NOTICES.txt").read_text().split("=" * 100, 1)
    # Panic messages name their crate's folder, which is evidence that does not come from `cargo tree`.
    folders = rb"cargo/registry/src/[^/]+/([\w-]+?)-(\d+\.\d+\.\d+[^/]*)/"
    named = {b" ".join(crate).decode() for crate in re.findall(folders, (unpacked / "orchestrator").read_bytes())}
    assert len(named) > 50
    assert named - set(texts.splitlines()) == set()


def test_the_notices_cover_sqlite_and_rust_but_no_test_tools(unpacked):
    summary, texts = (unpacked / "THIRD-PARTY-NOTICES.txt").read_text().split("=" * 100, 1)
    assert re.search(r"^SQLite 3\.[\d.]+: public domain$", summary, re.MULTILINE)
    assert "May you do good and not evil" in texts
    assert "The Rust standard library" in texts
    assert not re.search(r"^(insta|proptest|win32job) ", summary, re.MULTILINE)


def test_the_dashboard_has_no_asset_that_the_notices_would_miss():
    for path in (REPOSITORY / "crates/acta-server/assets").rglob("*.*"):
        assert path.suffix in {".css", ".js", ".svg", ".ts"}, f"if {path} is not ours, add it to notices.py"
        assert not re.search(r"(?i)copyright|@license|spdx", path.read_text()), f"add {path} to notices.py"
