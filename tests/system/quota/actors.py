"""The clients of the shared limit."""

import sys
import time
import uuid

from ..actors import Actor
from ..workload import LEASE_S, SHARING


class Spender(Actor):
    """Feeds its own queue, and claims from both with that one first."""

    def run(self):
        for number, _ in self.batches("fed"):
            items = [{"cost": 1 + (number + index) % 3, "payload": {"fails": index == 0}} for index in range(3)]
            # The queue's cap refuses most of these.
            self.api.call(f"/queues/{self.queue}/items", {"items": items}, tolerated="queue-full")
            self.record("fed")
            self.work()
        while self.api.unfinished(self.queue):
            self.work()

    def work(self):
        queues = [{"queue": queue, "count": 2} for queue in sorted(SHARING, key=self.queue.__ne__)]
        claim = {"robot": self.name, "queues": queues, "lease": f"{LEASE_S}s", "wait": "500ms"}
        answer = self.api.call("/claim", claim, uuid.uuid4().hex)
        for item in answer.get("items", []):
            self.record("spent", **{field: item[field] for field in ("id", "fence", "cost", "claimedAt")})
            self.pass_trap(item["id"], item["fence"])
            time.sleep(0.1)
            result = {"outcome": "failed", "kind": "business"} if item["payload"]["fails"] else {"outcome": "succeeded"}
            settlement = {"id": item["id"], "fence": item["fence"], **result}
            self.api.call(f"/queues/{answer['queue']}/settle", {"robot": self.name, "settlements": [settlement]})


if __name__ == "__main__":
    Spender(*sys.argv[1:]).run()
