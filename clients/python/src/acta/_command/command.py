"""Parses the arguments of `acta-worker`, loads the workers and runs them."""

import argparse
import importlib
import os
import sys
import threading
import time
import traceback
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from pathlib import Path

from .._model.errors import ActaError, ApiError, Unavailable
from .._model.wire import FOREVER
from .._runtime.logger import configure_logging, explain_exit, logger
from .._version import __version__
from .._worker.exiting import exit_within
from .._worker.health import Address, Probe, parse_address
from .._worker.pool import STOP_TIMEOUT
from .._worker.shutdown import Shutdown
from .._worker.signals import SignalWatch
from .._worker.worker import Worker
from .python_files import PythonFiles
from .supervisor import FAILED, MISCONFIGURED, Watch, supervise, supervise_with_reloads

_TICK = 0.05
_EXIT_TIME = 0.4
# Under `grace="none"`, how long exit handlers and the processes that handlers have started may delay the exit.
_CLEAN_UP_TIME = 1.0
INTERRUPTED = 130
RELOAD_UNTIL_IDLE = "--reload keeps the worker running, so leave out --until-idle"

Load = Callable[[], list[Worker]]


def main() -> int:
    parser = _parser()
    arguments = parser.parse_args(namespace=argparse.Namespace(owns_process=True))
    load = partial(_load_all, arguments.workers, stops_at_once=arguments.reload)
    if not arguments.reload:
        return run_workers(load, arguments)
    if arguments.until_idle:
        parser.error(RELOAD_UNTIL_IDLE)
    try:
        return run_workers(load, arguments, PythonFiles(Path.cwd()).from_now)
    except ActaError as error:
        print(f"acta-worker: error: {error}", file=sys.stderr)
        return MISCONFIGURED


def run_workers(load: Load, arguments: argparse.Namespace, watch: Watch | None = None) -> int:
    """Run the workers, and return the exit status. They start again whenever `watch` sees a change.

    `arguments` has the values of `add_options`, and `owns_process`, which says whether the process exits afterwards.
    """
    try:
        if arguments.processes == 1 and not watch:
            return work(load, arguments, lambda: False, MISCONFIGURED)
        configure_logging(arguments.log_level)
        if watch:
            return supervise_with_reloads(partial(work, load, arguments), arguments.processes, watch)
        return supervise(partial(work, load, arguments), arguments.processes, arguments.until_idle)
    except KeyboardInterrupt:  # A second stop signal, or Ctrl+C while the workers are loading.
        explain_exit("interrupted; exiting without waiting for any running jobs")
        return INTERRUPTED


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="acta-worker",
        description="Run workers until Ctrl+C or SIGTERM. "
        "ACTA_URL names the database or the server, and ACTA_TOKEN is for a server.",
        epilog="Exit status: 0 after a shutdown, 1 after an error, 2 if the workers cannot be loaded or are refused.",
    )
    parser.add_argument(
        "workers",
        nargs="+",
        metavar="MODULE[:NAME]",
        help="an acta.Worker, or a function that returns one; NAME is `worker` by default",
    )
    parser.add_argument(
        "--reload",
        action="store_true",
        help="for development: restart when a Python file under this folder changes, and give running jobs back at "
        "once; needs the package watchfiles",
    )
    add_options(parser)
    parser.add_argument("--version", action="version", version=f"%(prog)s {__version__}")
    return parser


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "-p", "--processes", type=_positive, default=1, metavar="N", help="run N processes, and replace one that dies"
    )
    parser.add_argument(
        "-c", "--concurrency", type=_positive, metavar="N", help="jobs at once for each worker in each process"
    )
    parser.add_argument(
        "--health", type=_address, metavar="HOST:PORT", help="answer HTTP health probes there, for all the workers"
    )
    parser.add_argument("--until-idle", action="store_true", help="exit when there is nothing to claim")
    parser.add_argument(
        "--log-level",
        default="info",
        choices=["debug", "info", "warning", "error"],
        help="default: info; the application's own logging set-up wins",
    )


def _positive(text: str) -> int:
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number of at least 1")
    return int(text)


def _address(text: str) -> Address:
    try:
        return parse_address(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


class _UsageError(Exception):
    pass


def _open_probe(arguments: argparse.Namespace, workers: list[Worker]) -> Probe | None:
    if arguments.processes > 1 and (arguments.health or any(worker._health_address for worker in workers)):
        raise _UsageError("several processes cannot share a health probe; run one for each address, or use isolation")
    try:
        return Probe(arguments.health) if arguments.health else None
    except ActaError as error:
        raise _UsageError(str(error)) from None


def _load_all(targets: list[str], stops_at_once: bool) -> list[Worker]:
    workers = list(dict.fromkeys(map(_load, targets)))
    for worker in workers:
        worker._stops_at_once |= stops_at_once
    return workers


def _load(target: str) -> Worker:
    module_name, _, name = target.partition(":")
    name = name or "worker"
    if module_name.endswith(".py") or not all(part.isidentifier() for part in module_name.split(".")):
        raise _UsageError(f"{module_name!r} is not a module's name; for shop/tasks.py, write shop.tasks")
    try:
        module = importlib.import_module(module_name)
    except ModuleNotFoundError as error:
        if not f"{module_name}.".startswith(f"{error.name}."):
            raise
        raise _UsageError(f"there is no module {module_name} in {os.getcwd()} or on Python's path") from None
    found = getattr(module, name, None)
    found = found() if callable(found) else found
    if not isinstance(found, Worker):
        raise _UsageError(f"{module_name} has no acta.Worker named {name}; name yours as in {module_name}:NAME")
    return found


def work(load: Load, arguments: argparse.Namespace, is_dismissed: Callable[[], bool], load_failure: int) -> int:
    """Run the workers in this process, and return its exit status."""
    sys.path.insert(0, os.getcwd())
    try:
        if "DJANGO_SETTINGS_MODULE" in os.environ:
            importlib.import_module("django").setup()
        workers = load()
        for worker in workers:
            worker._set_size(arguments.concurrency or worker._concurrency, worker._prefetch)
            worker._log_level = arguments.log_level
            if worker._robot and arguments.processes > 1:
                separator = "-" if "~" in worker._robot else "~"
                worker._robot += f"{separator}{os.getpid()}"
            worker._check_run(0)
        probe = _open_probe(arguments, workers)
    except _UsageError as error:
        print(f"acta-worker: error: {error}", file=sys.stderr)
        return load_failure
    except (Exception, SystemExit):
        traceback.print_exc()
        return load_failure
    configure_logging(arguments.log_level)
    statuses = []
    stops_at_once = all(worker._stops_at_once for worker in workers)

    def run(worker: Worker) -> None:
        worker._shared_probe = probe
        claimed = worker._handlers.names()
        names = "all jobs" if claimed is None else ", ".join(claimed) or "only failures"
        logger.info("working on %s with concurrency %d: %s", worker._served, worker._concurrency, names)
        try:
            worker.run(wait=0 if arguments.until_idle else FOREVER)
        except BaseException as error:
            trace = None if isinstance(error, ApiError | Unavailable) else error
            explain_exit("the worker of %s has stopped: %s", worker._served, error, error=trace)
            statuses.append(MISCONFIGURED if isinstance(error, ApiError) and error.status < 500 else FAILED)

    threads = [threading.Thread(target=run, args=[worker], name="acta-worker", daemon=True) for worker in workers]
    with Shutdown() as shutdown, SignalWatch(), probe or nullcontext():
        for thread in threads:
            thread.start()
        is_stopping = False
        while True:
            is_running = any(thread.is_alive() for thread in threads)
            if not is_stopping and (shutdown.requested or statuses or is_dismissed()):
                is_stopping = True
                longest = max(worker._grace_at_stop or 0 for worker in workers) + STOP_TIMEOUT + _EXIT_TIME
                if arguments.owns_process and longest != FOREVER:
                    exit_within(longest, lambda: max(statuses, default=0))
                if is_running:
                    for worker in workers:
                        worker.stop()
                    fate = "are given back" if stops_at_once else "get their grace period"
                    logger.info("shutting down; running jobs %s", fate)
            if not is_running:
                if is_stopping and stops_at_once and arguments.owns_process:
                    exit_within(_CLEAN_UP_TIME, lambda: max(statuses, default=0))
                return max(statuses, default=0)
            time.sleep(_TICK)
