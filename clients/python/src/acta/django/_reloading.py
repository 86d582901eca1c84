"""Tells a development worker when the code of a Django project has changed.

Django's own reloader would cut running jobs off, and outside `runserver` it exits at the first mistake in a model.
"""

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from django.apps import apps
from django.template.autoreload import get_template_directories
from django.utils.autoreload import iter_all_python_module_files

from .._runtime.clock import monotonic

_SCAN_INTERVAL = 1.0


class ProjectFiles:
    def __init__(self) -> None:
        self._modules = set(filter(_is_own, iter_all_python_module_files()))
        self._times = self._scan()

    def have_changed(self) -> bool:
        return monotonic() - self._scanned_at >= _SCAN_INTERVAL and self._scan() != self._times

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
