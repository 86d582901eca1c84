"""Waiting for conditions and for other threads."""

import threading
import time
from concurrent.futures import Future

# Only a failing test waits this long. The longer limit is for tests that run many processes.
TIMEOUT = 60
DEADLINE_S = 120


def wait_for(what, condition, interval_s=0.05):
    deadline = time.monotonic() + DEADLINE_S
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {DEADLINE_S} s for {what}")
        time.sleep(interval_s)
    return value


def eventually(condition):
    """Fails with an AssertionError, which a test that expects a client's TimeoutError cannot mistake for one."""
    deadline, pause = time.monotonic() + TIMEOUT, 0.02
    while not (value := condition()):
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(pause)
        # Many conditions ask a server, so a long wait would otherwise slow the other tests.
        pause = min(pause * 1.1, 0.15)
    return value


def background(function):
    future = Future()

    def target():
        try:
            future.set_result(function())
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=target, daemon=True).start()
    return future
