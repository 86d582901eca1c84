"""Compiles the binary for release."""

import os
from pathlib import Path

from . import tools
from .project import TARGET_FOLDER, run
from .targets import OLDEST_GLIBC, OLDEST_MACOS, Target

# The flags differ from those of an ordinary release build, so a shared folder would make each rebuild the other.
_FOLDER = TARGET_FOLDER / "package"


def build(target: Target) -> Path:
    """Return the path of a stripped release binary."""
    arguments = ["--release", "--locked", "--package", "orchestrator", "--target-dir", str(_FOLDER)]
    env = {
        "CARGO_ENCODED_RUSTFLAGS": "\x1f".join(_compiler_flags(target)),
        "MACOSX_DEPLOYMENT_TARGET": OLDEST_MACOS,
    }
    if target.os == "linux":
        # Zig links against the symbols of a chosen glibc, whichever one this machine has.
        env["CARGO_ZIGBUILD_PYTHON_PATH"] = str(tools.program("python"))
        versioned = "{}.{}.{}".format(target.triple, *OLDEST_GLIBC)
        run(tools.program("cargo-zigbuild"), "zigbuild", *arguments, "--target", versioned, env=env)
    else:
        run("cargo", "build", *arguments, "--target", target.triple, env=env)
    return _FOLDER / target.triple / "release" / target.program


def _compiler_flags(target: Target) -> list[str]:
    # Panic messages hold the paths of the dependencies' sources, which would name the builder's home folder.
    flags = [f"--remap-path-prefix={os.environ.get('CARGO_HOME') or Path.home() / '.cargo'}=cargo"]
    if target.triple.endswith("-msvc"):
        # Otherwise the binary needs the Visual C++ Redistributable.
        flags.append("-Ctarget-feature=+crt-static")
    return flags
