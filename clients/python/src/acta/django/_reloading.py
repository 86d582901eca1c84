"""Restarts a development worker when the code changes.

Django's own reloader would cut running jobs off, and outside `runserver` it exits at the first mistake in a model.
"""

import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from django.apps import apps
from django.template.autoreload import get_template_directories
from django.utils.autoreload import iter_all_python_module_files

from .._command.supervisor import Work, supervise
from .._runtime.clock import monotonic
from .._runtime.logger import logger
from .._worker.shutdown import Shutdown

_SCAN_INTERVAL = 1.0
_TICK = 0.05


def supervise_with_reloads(work: Work, processes: int) -> int:
    def should_stop() -> bool:
        return shutdown.requested or sources.have_changed()

    with Shutdown() as shutdown:
        while True:
            sources = _Sources()
            status = supervise(work, processes, False, should_stop)
            if not should_stop():
                logger.error("the worker has stopped, and starts again when the code changes")
            while not should_stop():
                time.sleep(_TICK)
            if shutdown.requested:
                return status
            logger.info("the code has changed; reloading")


class _Sources:
    def __init__(self) -> None:
        self._modules = set(filter(_is_own, iter_all_python_module_files()))
        self._times = self._scan()
        self._has_changed = False

    def have_changed(self) -> bool:
        if not self._has_changed and monotonic() - self._scanned_at >= _SCAN_INTERVAL:
            self._has_changed = self._scan() != self._times
        return self._has_changed

    def _scan(self) -> dict[Path, int]:
        times = {}
        for file in self._files():
            with suppress(OSError):
                times[file] = file.stat().st_mtime_ns
        self._scanned_at = monotonic()
        return times

    def _files(self) -> Iterator[Path]:
        """Watch whole applications, since only the worker imports some modules, and templates, since it caches them."""
        yield from self._modules
        folders = [(Path(app.path), "*.py") for app in apps.get_app_configs()]
        folders += [(folder, "[!.]*.*") for folder in get_template_directories() if folder != Path.cwd()]
        for folder, pattern in folders:
            if _is_own(folder):
                with suppress(OSError):  # A checkout may be removing folders.
                    yield from folder.rglob(pattern)


def _is_own(path: Path) -> bool:
    return {"site-packages", "dist-packages"}.isdisjoint(path.parts)
