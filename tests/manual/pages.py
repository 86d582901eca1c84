"""The pages whose examples are run, and their code blocks."""

from dataclasses import dataclass
from pathlib import Path

from support import REPOSITORY


@dataclass(frozen=True)
class Page:
    path: Path

    def __str__(self) -> str:
        return self.path.stem

    @property
    def text(self) -> str:
        return self.path.read_text(encoding="utf-8")

    def code(self, language: str) -> str:
        """All blocks in one language. Other lines are left empty, so that errors have the page's line numbers."""
        lines = []
        indent = None
        for line in self.text.splitlines():
            if line.strip() == "```":
                indent = None
            lines.append("" if indent is None else line[indent:])
            if line.strip() == f"```{language}":
                indent = line.index("`")
        return "\n".join(lines).rstrip()


GUIDES = [Page(path) for folder in ("start", "guides") for path in sorted(REPOSITORY.glob(f"docs/{folder}/*.md"))]


def pages_with(language: str) -> list[Page]:
    return [page for page in [Page(REPOSITORY / "README.md"), *GUIDES] if page.code(language)]
