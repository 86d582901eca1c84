"""Restarts a worker as a service manager would: when its liveness probe fails, or for a deploy."""

import os
import signal
import time
from contextlib import suppress

import httpx


def kill_group(worker):
    with suppress(ProcessLookupError):
        os.killpg(worker.pid, signal.SIGKILL)
    worker.wait()


class Supervisor:
    """`start` starts the worker in a process group of its own. Its probe has `patience` seconds to answer."""

    def __init__(self, start, port, patience):
        self.start = start
        self.probe = httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=patience, trust_env=False, verify=False)
        self.worker, self.restarts = start(), 0

    def watch(self):
        time.sleep(0.1)
        if self.worker.poll() is not None or self.is_unhealthy():
            self.kill()
            self.worker, self.restarts = self.start(), self.restarts + 1

    def is_unhealthy(self):
        try:
            return self.probe.get("/").status_code != 200
        except httpx.TimeoutException:
            return True
        except httpx.TransportError:  # It is starting, or has just exited.
            return False

    def kill(self):
        kill_group(self.worker)

    def close(self):
        self.kill()
        self.probe.close()


class Deployment:
    """Replaces a worker as a rolling deploy does. `while_down` is called after a crash, when no worker is running."""

    def __init__(self, start, while_down):
        self.start, self.while_down = start, while_down
        self.worker, self.leaving, self.restarts = start(), [], 0

    def watch(self):
        time.sleep(0.05)
        if self.worker.poll() is not None or any(worker.poll() for worker in self.leaving):
            self.crash()

    def roll(self):
        self.leaving.append(self.worker)
        self.worker = self.start()
        self.leaving[-1].terminate()

    def crash(self):
        self.close()
        self.while_down()
        self.worker, self.leaving, self.restarts = self.start(), [], self.restarts + 1

    def close(self):
        for worker in [self.worker, *self.leaving]:
            kill_group(worker)
