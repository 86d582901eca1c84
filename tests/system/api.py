"""An HTTP client that alternates between the servers, and repeats a request until one answers."""

import itertools
import json
import os
import time
from contextlib import closing
from http.client import HTTPConnection, HTTPException

from support import DEADLINE_S

from .history import record

SERVERS = "server-1", "server-2"
BYTES = "application/octet-stream"
# Impatient at first, so that a frozen server wakes up to requests that were since repeated elsewhere.
FIRST_TIMEOUT_S = float(os.environ.get("SYSTEM_FIRST_TIMEOUT_S", "0.7"))


class Conflict(Exception):
    """A request was refused with the code that its caller expected."""


class Api:
    def __init__(self, folder, token, servers=SERVERS):
        self.folder, self.token, self.servers = folder, token, itertools.cycle(servers)

    def call(self, path, body=None, key=None, conflict=None, tolerated=None, fixed_timeout_s=None):
        deadline = time.monotonic() + DEADLINE_S
        timeout_s = FIRST_TIMEOUT_S
        while time.monotonic() < deadline:
            try:
                status, answer = self.send(path, body, key, fixed_timeout_s or timeout_s)
            except TimeoutError:
                timeout_s *= 1.5
                status, answer = None, "no answer in time"
            except (OSError, HTTPException) as error:
                status, answer = None, repr(error)
            else:
                if status < 300 or (tolerated and answer.get("code") == tolerated):
                    return answer
                if conflict and answer.get("code") == conflict:
                    raise Conflict(answer)
                if status not in (408, 429, 503):
                    record(self.folder, "error", what=f"{path}: {answer}")
            if body is not None and path.partition("?")[0].endswith("/items"):
                record(self.folder, "add-failed", path=path, status=status, answer=answer)
            time.sleep(0.05)
        raise TimeoutError(f"no server accepted {path} in {DEADLINE_S} s")

    def send(self, path, body=None, key=None, timeout_s=DEADLINE_S):
        """One attempt, at the next server. The body and the answer are JSON values, or the bytes of a file."""
        port = int((self.folder / f"{next(self.servers)}.port").read_text())
        is_file = isinstance(body, bytes)
        content = body if is_file or body is None else json.dumps(body).encode()
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": BYTES if is_file else "application/json"}
        if key:
            headers["Idempotency-Key"] = key
        with closing(HTTPConnection("127.0.0.1", port, timeout=timeout_s)) as connection:
            connection.request("GET" if body is None else "POST", path, content, headers)
            response = connection.getresponse()
            if response.getheader("Content-Type") == BYTES:
                return response.status, response.read()
            return response.status, json.loads(response.read() or "{}")

    def unfinished(self, queue):
        states = self.call(f"/queues/{queue}")["states"]
        return sum(count for state, count in states.items() if state not in ("succeeded", "failed", "cancelled"))
