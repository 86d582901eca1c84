"""Watches the Python files of a project for `acta-worker --reload`, with the optional library watchfiles."""

import logging
from collections.abc import Callable
from contextlib import suppress
from importlib.util import cache_from_source
from pathlib import Path

from .._model.errors import ActaError

# Changes that follow each other within the first time count as one, for at most the second.
_QUIET_MS = 50
_MAX_BURST_MS = 500
_FOREIGN_FOLDERS = {"site-packages", "dist-packages", "node_modules"}
# What the folder of a virtual environment has, whatever its name.
_ENVIRONMENT_MARKS = ("pyvenv.cfg", "conda-meta")


class PythonFiles:
    """Those under `root`, except in hidden folders and virtual environments."""

    def __init__(self, root: Path) -> None:
        try:
            import watchfiles
        except ImportError:
            raise ActaError(
                "--reload needs the package watchfiles; run `pip install watchfiles`, "
                "or install acta-client with the extra `reload`"
            ) from None
        # It would announce each change a second time.
        logging.getLogger("watchfiles").setLevel(logging.WARNING)
        self._root = root
        self._changes = watchfiles.watch(
            root,
            watch_filter=lambda _, path: self._is_source(Path(path)),
            debounce=_MAX_BURST_MS,
            step=_QUIET_MS,
            rust_timeout=1,
            yield_on_timeout=True,
            ignore_permission_denied=True,
        )

    def from_now(self) -> Callable[[], bool]:
        """Forget the changes so far. The first call begins the watch."""
        self._take_changes()
        return self._take_changes

    def _take_changes(self) -> bool:
        try:
            changes = next(self._changes)
        except (OSError, RuntimeError) as error:
            raise ActaError(
                f"--reload cannot watch {self._root} ({error}); "
                "run it in a smaller folder, or set WATCHFILES_FORCE_POLLING=true"
            ) from None
        for _, path in changes:
            # Python would keep the bytecode of a file that was saved twice in one second with the same size.
            with suppress(OSError):
                Path(cache_from_source(path)).unlink()
        return bool(changes)

    def _is_source(self, path: Path) -> bool:
        if path.suffix != ".py" or not path.is_relative_to(self._root):
            return False
        inside = path.relative_to(self._root)
        if any(part.startswith(".") or part in _FOREIGN_FOLDERS for part in inside.parts):
            return False
        folders = [self._root / folder for folder in inside.parents[:-1]]
        return not any((folder / mark).exists() for folder in folders for mark in _ENVIRONMENT_MARKS)
