"""Clients that each write through one server, to measure its pauses."""

import itertools
import threading
import time

from support import DEADLINE_S, background

from ..api import Api
from ..history import record

# It has no workers, so its items add little load.
QUEUE = "plain/probes"
INTERVAL_S = 0.2
TIMEOUT_S = 2


class Probe:
    def __init__(self, cluster, server, fault):
        self.api, self.name = Api(cluster.folder, cluster.api.token, [server]), f"{fault}-{server}"
        self.acknowledged, self.stopping = [], threading.Event()
        self.running = background(self.run)

    def run(self):
        for number in itertools.count():
            key = f"{self.name}-{number}"
            body = {"items": [{"key": key, "payload": {}}]}
            [item] = self.api.call(f"/queues/{QUEUE}/items", body, key, fixed_timeout_s=TIMEOUT_S)["items"]
            self.acknowledged.append(time.monotonic())
            record(self.api.folder, "probed", key=key, id=item["id"])
            if self.stopping.wait(INTERVAL_S):
                return

    def has_written_since(self, moment):
        if self.running.done():
            self.running.result()
        return sum(at > moment for at in self.acknowledged) >= 5

    def longest_pause(self, start, end):
        """The longest time between two acknowledgements, of those that ended in this period."""
        return max(later - earlier for earlier, later in itertools.pairwise(self.acknowledged) if start < later <= end)

    def close(self):
        self.stopping.set()
        self.running.result(DEADLINE_S)
