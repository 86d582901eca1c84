"""The Rust sources, unpacked inside a user's project."""

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from support import tool

from .machine import REPOSITORY, package

MANIFEST = """
[package]
name = "application"
edition = "2024"

[dependencies]
acta = {{ path = "{sources}/acta" }}
acta-server = {{ path = "{sources}/acta-server" }}
"""

Crates = dict[str, dict[str, Any]]


@pytest.fixture(scope="module", params=["", "[workspace]"], ids=["package", "workspace"])
def crates(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Crates:
    """Our crates by name, as cargo resolves them for that project."""
    project = tmp_path_factory.mktemp("application")
    archive = package("acta-rust-*.tar.gz")
    subprocess.run([tool("tar"), "-xf", archive, "-C", project], check=True)
    manifest = project / "Cargo.toml"
    manifest.write_text(MANIFEST.format(sources=archive.name.removesuffix(".tar.gz")) + request.param)
    (project / "src").mkdir()
    (project / "src/lib.rs").touch()
    # These versions of the other crates have been downloaded already.
    shutil.copy(REPOSITORY / "Cargo.lock", project)
    options = ["--offline", "--format-version=1", "--filter-platform=host-tuple", f"--manifest-path={manifest}"]
    done = subprocess.run([tool("cargo"), "metadata", *options], cwd=REPOSITORY, capture_output=True, text=True)
    assert done.returncode == 0 and "warning" not in done.stderr, done.stderr
    return {crate["name"]: crate for crate in json.loads(done.stdout)["packages"] if crate["name"].startswith("acta")}


def test_none_of_our_crates_comes_from_a_registry(crates: Crates) -> None:
    assert crates.keys() == {"acta", "acta-core", "acta-import", "acta-ops", "acta-server", "acta-store"}
    for crate in crates.values():
        assert [each for each in crate["dependencies"] if each["name"].startswith("acta") and each["source"]] == []


def test_a_project_gets_none_of_our_tests(crates: Crates) -> None:
    for crate in crates.values():
        assert [target for target in crate["targets"] if target["test"] or target["doctest"]] == []
        assert [each for each in crate["dependencies"] if each["kind"] == "dev"] == []


def test_each_crate_has_its_licences_and_the_files_that_it_includes(crates: Crates) -> None:
    for crate in crates.values():
        folder = Path(crate["manifest_path"]).parent
        needed = [folder / name for name in ("LICENSE-APACHE", "LICENSE-MIT", crate["readme"])]
        needed += [Path(target["src_path"]) for target in crate["targets"]]
        for source in folder.rglob("*.rs"):
            code = source.read_text(encoding="utf-8").partition("#[cfg(test)]\nmod tests {")[0]
            needed += [source.parent / name for name in re.findall(r'include_(?:str|bytes)!\("(.+?)"\)', code)]
        assert [path for path in needed if not path.is_file()] == []
