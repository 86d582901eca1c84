"""`acta-worker` for a Django project."""

import argparse
import os
import sys
from contextlib import suppress
from functools import partial
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError
from django.utils.module_loading import autodiscover_modules

from ...._command import command
from ...._command.supervisor import MISCONFIGURED
from ...._runtime.logger import logger
from ...._worker.served import Served
from ...._worker.worker import Worker
from ..._backend import Backend, queue, worker
from ..._framework import task_backends
from ..._reloading import ProjectFiles


class Command(BaseCommand):
    help = "Runs the project's tasks until Ctrl+C or SIGTERM."

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        parser.add_argument(
            "queues",
            nargs="*",
            metavar="QUEUE[=WEIGHT]",
            help="in strict order, or by weight; by default, all of QUEUES, or if that is empty those of the tasks",
        )
        parser.add_argument("--backend", default="default", help="the entry of TASKS")
        parser.add_argument(
            "--reload",
            action=argparse.BooleanOptionalAction,
            help="restart when the code changes; by default, with DEBUG and without --until-idle",
        )
        command.add_options(parser)

    def handle(self, *, queues: list[str], backend: str, reload: bool | None, **options: Any) -> None:
        # The arguments are pickled for other processes, so drop the streams that `call_command` may pass.
        arguments = argparse.Namespace(**{**options, "stdout": None, "stderr": None})
        arguments.owns_process = self._called_from_command_line
        try:
            _choose_queues(backend, queues)
            if reload and arguments.until_idle:
                raise ValueError(command.RELOAD_UNTIL_IDLE)
        except (ImproperlyConfigured, ValueError) as error:
            raise CommandError(error, returncode=MISCONFIGURED) from error
        if reload is None:
            reload = settings.DEBUG and not arguments.until_idle and "DJANGO_SETTINGS_MODULE" in os.environ
        load = partial(_load, backend, queues)
        if reload:
            with suppress(Exception):  # This only finds the modules to watch. The worker reports their errors.
                load()
        if status := command.run_workers(load, arguments, (lambda: ProjectFiles().have_changed) if reload else None):
            sys.exit(status)


def _load(alias: str, queues: list[str]) -> list[Worker]:
    autodiscover_modules("tasks")
    served = _choose_queues(alias, queues).at_start()
    if not queues and not task_backends[alias].queues:
        logger.warning(
            "QUEUES of TASKS[%r] is empty, so this worker serves only the queues of the tasks that it has imported "
            "(%s); to serve others, list the queues in QUEUES or after acta_worker",
            alias,
            served,
        )
    return [worker(alias)._serving(served)]


def _choose_queues(alias: str, queues: list[str]) -> Served:
    if not isinstance(task_backends[alias], Backend):
        raise ImproperlyConfigured(f"the BACKEND of TASKS[{alias!r}] must be 'acta.django.Backend'")
    if not any("=" in text for text in queues):
        return Served([queue(name, alias) for name in queues]) if queues else worker(alias)._served
    weights = {}
    for text in queues:
        name, _, weight = text.partition("=")
        if not weight.isdecimal():
            raise ValueError(f"{text!r} has no weight; give one to every queue, as in mail=3 default=1")
        weights[queue(name, alias)] = int(weight)
    return Served(weights)
