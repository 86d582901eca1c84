"""The client of the controlled queue."""

import sys
import time
import uuid
from contextlib import suppress
from http.client import HTTPException

from . import workload
from .actors import SLOWDOWN, Actor


class Controller(Actor):
    """Works its own items, which hang, fail after a step, or wait for their turns. It pauses their lane at times."""

    def run(self):
        for number, _ in self.batches("controlled"):
            self.post("items", {"items": workload.controlled(number)}, f"{self.name}-{number}")
            self.record("controlled", number=number)
            self.post("lanes/ordered/pause", {"reason": "a pause keeps the order too"})
            self.work()
            while self.api.unfinished(self.queue) > 12:
                self.operate()
        while self.operate() or self.api.unfinished(self.queue):
            pass

    def operate(self):
        self.post("lanes/ordered/resume", {"reason": "done"})
        self.work()
        time.sleep(0.05 * SLOWDOWN)
        failed = {"queue": self.queue, "status": "failed"}
        return self.api.call("/jobs/bulk/restart", {"filter": failed, "keepSteps": True})["matched"]

    def work(self):
        for item in self.post("claim", {"robot": self.name, "count": 2}, uuid.uuid4().hex).get("items", []):
            claim = {"id": item["id"], "fence": item["fence"]}
            if item["payload"]["role"] == "hangs" and item["attempts"] == 1:
                [result] = self.post("heartbeat", {"robot": self.name, "items": [claim], "lease": "1h"})["results"]
                self.record("hung", **claim, timeoutAt=item["timeoutAt"], result=result)
            elif outcome := self.outcome(item):
                self.post("settle", {"robot": self.name, "settlements": [claim | outcome]})

    def outcome(self, item):
        """Without an outcome, the attempt is left to its timeout."""
        if item["payload"]["role"] != "fails" or self.api.call(f"/jobs/{item['id']}/steps")["items"]:
            return {"outcome": "succeeded", "output": item["payload"]}
        step = {"robot": self.name, "fence": item["fence"], "name": "charge", "value": item["fence"]}
        with suppress(OSError, HTTPException):
            if self.api.send(f"/jobs/{item['id']}/steps", step, timeout_s=workload.TIMEOUT_S)[0] < 300:
                return {"outcome": "failed", "kind": "business"}
        return None


if __name__ == "__main__":
    Controller(*sys.argv[1:]).run()
