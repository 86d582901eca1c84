"""The npm packages of the binary: one that holds it, and a launcher that depends on that one optionally."""

import json
from pathlib import Path

from .containers import Member, write_tar
from .project import LICENCES, NAME, ROOT, SUMMARY
from .release import Release
from .targets import TARGETS

_SOURCES = ROOT / "packaging" / "npm"


def write_platform_package(release: Release, out: Path) -> None:
    target = release.target
    fields: dict[str, object] = {"os": [target.os], "cpu": [target.cpu]}
    if target.os == "linux":
        fields["libc"] = ["glibc"]
    manifest = _manifest(target.npm_package, release.version, fields)
    members = [manifest, release.binary_in("package"), *release.legal_in("package")]
    write_tar(out / _file_name(target.npm_package, release.version), members)


def write_launcher(release: Release, out: Path) -> None:
    """Write the launcher twice: to install from files, and to publish. Only their manifests differ."""
    version, platform = release.version, release.target.npm_package

    # npm looks for this file beside the launcher's own. A version would send it to the registry, where anyone
    # can take a name that we have not published. Other platforms are left out: a missing file breaks `npm ci`.
    by_file = {platform: f"file:{_file_name(platform, version)}"}
    to_install = _launcher(version, {"private": True, "optionalDependencies": by_file})
    write_tar(out / _file_name(NAME, version), to_install)

    by_version = {target.npm_package: version for target in TARGETS.values()}
    to_publish = _launcher(version, {"optionalDependencies": by_version})
    # The file's name must match neither `npm install ./dist/*.tgz` nor the archive's `acta-orchestrator-*.tar.gz`.
    write_tar(out / f"acta-npm-publish-{version}.tar.gz", to_publish)


def _launcher(version: str, fields: dict[str, object]) -> list[Member]:
    shared = {"engines": {"node": ">=26"}, "main": "index.cjs", "bin": {"orchestrator": "orchestrator.cjs"}}
    return [
        _manifest(NAME, version, {**shared, **fields}),
        _copy(_SOURCES / "index.cjs"),
        _copy(_SOURCES / "orchestrator.cjs", executable=True),
        *map(_copy, LICENCES),
    ]


def _file_name(package: str, version: str) -> str:
    return f"{package}-{version}.tgz"


def _manifest(name: str, version: str, fields: dict[str, object]) -> Member:
    manifest = {"name": name, "version": version, "description": SUMMARY, "license": "MIT OR Apache-2.0", **fields}
    return Member("package/package.json", f"{json.dumps(manifest, indent=2)}\n".encode())


def _copy(path: Path, executable: bool = False) -> Member:
    # Read as text, because a checkout on Windows may have CRLF, which breaks a `#!` line.
    return Member(f"package/{path.name}", path.read_text(encoding="utf-8").encode(), executable)
