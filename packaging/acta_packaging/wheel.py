"""The wheel that carries the binary.

The binary is a script of the wheel, so pip puts it on the environment's PATH and no Python process stands between it
and its signals.
"""

import json
import tempfile
from pathlib import Path

from . import tools
from .project import NAME, SUMMARY
from .release import Release

_PROJECT = """
[project]
name = "{name}"
version = "{version}"
description = "{summary}"
license = "MIT OR Apache-2.0"
license-files = {legal}

[tool.hatch.build.targets.wheel]
bypass-selection = true
core-metadata-version = "2.4"
shared-scripts = {{ "{program}" = "{program}" }}
hooks.custom.path = "hatch_build.py"
"""

# Hatchling takes a platform tag only from a build hook.
_HOOK = """
from hatchling.builders.hooks.plugin.interface import BuildHookInterface

class PlatformTag(BuildHookInterface):
    def initialize(self, version, build_data):
        build_data.update(tag="py3-none-{platform}", pure_python=False)
"""


def write(release: Release, out: Path) -> None:
    glibc = "_".join(map(str, release.binary.glibc or ()))
    hook = _HOOK.format(platform=release.target.tag.format(glibc=glibc))
    project = _PROJECT.format(
        name=NAME,
        version=release.version,
        summary=SUMMARY,
        legal=json.dumps(list(release.legal)),
        program=release.target.program,
    )
    with tempfile.TemporaryDirectory(prefix="acta-wheel-") as temporary:
        folder = Path(temporary)
        (folder / "pyproject.toml").write_text(project, encoding="utf-8")
        (folder / "hatch_build.py").write_text(hook, encoding="utf-8")
        for member in [release.binary_in("."), *release.legal_in(".")]:
            (folder / member.path).write_bytes(member.content)
            (folder / member.path).chmod(member.mode)
        tools.build_wheel(folder, out)
