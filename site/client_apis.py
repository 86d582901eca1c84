"""A page for each public name of the clients, from their doc comments. Griffe reads Python, and TypeDoc TypeScript."""

import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import griffe

from support import REPOSITORY

PYTHON_MODULES = ["testing", "django", "robocorp"]
PROTOCOL_METHODS = {"__init__", "__call__", "__iter__", "__aiter__", "__enter__", "__aenter__"}

Member = griffe.Object | griffe.Alias


def is_undocumented_field(member: Member) -> bool:
    """Such a field stands in the declaration of its class, and gets no section."""
    return member.is_attribute and not member.docstring and member.parent is not None and member.parent.is_class


def declaration(member: Member) -> str:
    target = member.final_target if isinstance(member, griffe.Alias) else member
    if isinstance(target, griffe.Function):
        keyword = "async def" if "async" in target.labels else "def"
        # Griffe leaves out `self`, but not a slash that follows it.
        signatures = [form.signature().replace("(/, ", "(") for form in target.overloads or [target]]
        return "\n".join(f"{keyword} {signature}: ..." for signature in signatures)
    if isinstance(target, griffe.Class):
        fields = [declaration(child) for child in public_members(member) if is_undocumented_field(child)]
        return "\n    ".join([f"class {member.name}({', '.join(map(str, target.bases))}):", *(fields or ["..."])])
    if isinstance(target, griffe.Attribute):
        if target.annotation:
            return f"{member.name}: {target.annotation}"
        return member.name if "instance-attribute" in target.labels else f"{member.name} = {target.value}"
    return f"import {target.path}"


def public_members(parent: Member) -> list[Member]:
    return [
        member
        for name, member in sorted(parent.all_members.items())
        if name in PROTOCOL_METHODS or (not name.startswith("_") and member.is_public and not member.is_module)
    ]


def describe(member: Member, level: int = 1) -> str:
    title = member.path if member.is_module else member.name.replace("_", r"\_")
    parts = [f"{'#' * level} {title}", f"```python\n{declaration(member)}\n```"]
    if member.docstring:
        parts.append(member.docstring.value)
    if member.is_class or member.is_module:
        parts += [describe(child, level + 1) for child in public_members(member) if not is_undocumented_field(child)]
    return "\n\n".join(parts)


def format_code(page: str) -> str:
    """Breaks long signatures into lines."""
    ruff = [Path(sys.executable).with_name("ruff"), "format", "--isolated", "--line-length=100"]
    return subprocess.check_output([*map(str, ruff), "--stdin-filename=page.md"], input=page, text=True)


def python_pages() -> dict[str, str]:
    package = griffe.load("acta", search_paths=[REPOSITORY / "clients/python/src"], resolve_aliases=True)
    members = public_members(package) + [package[name] for name in PYTHON_MODULES]
    return {member.name: format_code(describe(member)) for member in members}


def typescript_pages() -> dict[str, str]:
    with TemporaryDirectory() as folder:
        typedoc = ["node_modules/.bin/typedoc", "--options", "site/typedoc.json", "--out", folder]
        subprocess.run(typedoc, cwd=REPOSITORY, check=True)
        # The files are named MODULE.KIND.NAME.md. The others only list these.
        names = {page: page.stem.rpartition(".")[2] for page in Path(folder).glob("*.*.*.md")}
        pages = sorted(names, key=lambda page: names[page].lower())
        return {page.stem: f"# {names[page]}\n\n{page.read_text()}" for page in pages}
