"""Measures the time in which no Python code of this process could run: it was frozen, or a thread kept the GIL."""

import threading
import time
from collections.abc import Callable
from contextlib import suppress

from .._runtime.clock import monotonic
from .._runtime.process import PerProcess

# A shorter delay is ordinary load.
LONG_DELAY = 0.5
_TICK = 0.1
# A process that has used more of a stall's time than this on a CPU was not frozen. On a busy machine, even a thread
# that computes gets only a small share.
_IDLE_SHARE = 0.02

# Takes a thread that has kept the GIL, and for how many seconds.
Observer = Callable[[int, float], None]


class Stalls:
    def __init__(self) -> None:
        self.observers: set[Observer] = set()
        self._lock = threading.Lock()
        self._users = 0
        self._is_unused = threading.Event()
        self._frozen = 0.0
        self._gil_held = 0.0
        self._looked_at = self._cpu_time = 0.0
        # How many cores the process was using before the latest stall.
        self._cores = 0.0
        # The CPU clock of each thread that runs handlers, and its last reading.
        self._threads: dict[int, tuple[int, float]] = {}

    def begin(self) -> None:
        """Measure until the matching `end`."""
        with self._lock:
            if not self._users:
                self._looked_at, self._cpu_time = monotonic(), time.process_time()
                self._is_unused = threading.Event()
                threading.Thread(target=self._watch, args=[self._is_unused], name="acta-stalls", daemon=True).start()
            self._users += 1

    def end(self) -> None:
        with self._lock:
            self._users -= 1
            if not self._users:
                self._is_unused.set()

    def note_thread(self) -> None:
        """The calling thread runs handlers. Some systems have no CPU clocks for threads."""
        if (thread := threading.get_ident()) not in self._threads and hasattr(time, "pthread_getcpuclockid"):
            self._threads[thread] = time.pthread_getcpuclockid(thread), time.thread_time()

    def frozen(self) -> float:
        """The seconds so far."""
        self._look()
        return self._frozen

    def running_time(self) -> float:
        """A monotonic clock that stands still during stalls."""
        return self._look() - self._frozen - self._gil_held

    def _watch(self, is_unused: threading.Event) -> None:
        while not is_unused.wait(_TICK):
            self._look()

    def _look(self) -> float:
        """Return the time. Every reader looks, because after a stall it may run before the watching thread does."""
        if (now := monotonic()) - self._looked_at < _TICK or not self._users:
            return now
        with self._lock:
            now, cpu_time = monotonic(), time.process_time()
            delay, used = now - self._looked_at - _TICK, cpu_time - self._cpu_time
            used_by = self._read_threads()
            if delay >= LONG_DELAY:
                self._count(delay, used, used_by)
            elif delay >= 0:
                self._cores = used / (delay + _TICK)
            self._looked_at, self._cpu_time = now, cpu_time
        return now

    def _count(self, delay: float, used: float, used_by: dict[int, float]) -> None:
        # The process may have worked for a tick before it froze.
        if used < _TICK * max(self._cores, 1) + delay * _IDLE_SHARE:
            self._frozen += delay
            return
        self._gil_held += delay
        if holder := next((thread for thread, seconds in used_by.items() if seconds > used / 2), None):
            for observer in self.observers.copy():
                observer(holder, delay)

    def _read_threads(self) -> dict[int, float]:
        """The CPU time that each thread has used since the last reading."""
        used_by = {}
        for thread in list(self._threads):
            clock, before = self._threads.pop(thread)
            with suppress(OSError):  # The thread has ended.
                reading = time.clock_gettime(clock)
                self._threads[thread], used_by[thread] = (clock, reading), reading - before
        return used_by


stalls = PerProcess(Stalls)
