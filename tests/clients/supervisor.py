"""Restarts a worker as a service manager with a liveness probe would."""

import os
import signal
import time
from contextlib import suppress

import httpx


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
        with suppress(ProcessLookupError):
            os.killpg(self.worker.pid, signal.SIGKILL)
        self.worker.wait()

    def close(self):
        self.kill()
        self.probe.close()
