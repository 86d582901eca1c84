"""Copies the written pages, and whatever they link to elsewhere in the repository, so that the site stands alone."""

import os
import re
import shutil
from pathlib import Path

from support import REPOSITORY

DOCS = REPOSITORY / "docs"
CODE_OR_LINK = re.compile(r"```.*?```|`[^`]*`|(?<=\]\()(?P<path>[^\s:#)]+)(?=[#)])", re.DOTALL)
# A browser would download or run most of these, so their copies end in `.txt`.
SOURCE_SUFFIXES = {
    ".csv",
    ".html",
    ".js",
    ".json",
    ".mjs",
    ".py",
    ".rs",
    ".sh",
    ".sql",
    ".toml",
    ".ts",
    ".yaml",
    ".yml",
}
BUILD_FOLDERS = {"dist", "node_modules", "target", "venv"}


def site_path(path: Path) -> Path:
    inside = path.relative_to(DOCS) if path.is_relative_to(DOCS) else "repository" / path.relative_to(REPOSITORY)
    if path.is_dir():
        return inside / "index.md"
    return Path(f"{inside}.txt") if path.suffix in SOURCE_SUFFIXES or not path.suffix else inside


def source_files(folder: Path) -> list[Path]:
    files = []
    for path in sorted(folder.glob("[!.]*")):
        if path.is_dir() and path.name not in BUILD_FOLDERS:
            files += source_files(path)
        elif path.suffix in SOURCE_SUFFIXES:
            files.append(path)
    return files


def folder_page(folder: Path) -> str:
    """The folder's README, followed by links to its source files."""
    readme = folder / "README.md"
    text = readme.read_text() if readme.exists() else f"# {folder.relative_to(REPOSITORY)}\n"
    if folder in (DOCS, REPOSITORY):
        return text
    names = [path.relative_to(folder) for path in source_files(folder)]
    return text + "\n## Source files\n\n" + "".join(f"- [`{name}`]({name})\n" for name in names)


class Written:
    def __init__(self, destination: Path) -> None:
        self.destination = destination
        self.copied: set[Path] = set()

    def copy_manual(self) -> None:
        summary = self.copy(DOCS / "SUMMARY.md")
        text = summary.read_text()
        # mdBook renders only the pages that the summary lists.
        text += f"- [The repository]({self.copy(REPOSITORY).relative_to(self.destination)})\n"
        for path in sorted(self.copied):
            page = site_path(path)
            if page.suffix == ".md" and not path.is_relative_to(DOCS) and f"({page})" not in text:
                text += f"  - [{path.relative_to(REPOSITORY)}]({page})\n"
        summary.write_text(text)

    def copy(self, path: Path) -> Path:
        """Returns the path of the copy. A missing file is left for the link checker to report."""
        if path.name == "README.md":
            path = path.parent
        copy = self.destination / site_path(path)
        if path in self.copied or not path.exists():
            return copy
        self.copied.add(path)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if path.is_dir():
            copy.write_text(self.follow_links(folder_page(path), path, copy.parent))
        elif path.suffix == ".md":
            copy.write_text(self.follow_links(path.read_text(), path.parent, copy.parent))
        else:
            shutil.copyfile(path, copy)
        return copy

    def follow_links(self, text: str, old_folder: Path, new_folder: Path) -> str:
        def follow(match: re.Match[str]) -> str:
            if match["path"] is None:
                return match[0]
            return os.path.relpath(self.copy((old_folder / match["path"]).resolve()), new_folder)

        return CODE_OR_LINK.sub(follow, text)
