"""The crowd's clients. They are started like those in `system.actors`."""

import sys
import threading

from .. import workload
from ..actors import Actor, Producer

ADDER = "producer-crowd"
# `workload.batch` gives the adder's jobs these lanes.
SHARED_LANES = [f"{ADDER}-{number}" for number in range(3)]


def idle_queue(number: int) -> str:
    return f"jobs/idle-{number}"


class Adder(Producer):
    """Never waits for the backlog to shrink, which the restarted jobs are part of."""

    def run(self) -> None:
        for number, items in self.batches("added"):
            answers = self.add(number, items)
            added = [{**item, "id": answer["id"]} for item, answer in zip(items, answers, strict=True)]
            self.record("added", items=added)


class Waiter(Actor):
    """Keeps one claim waiting in each idle queue. In place of a queue, it is given their number."""

    def run(self) -> None:
        for number in range(int(self.queue)):
            threading.Thread(target=self.wait, args=[idle_queue(number)]).start()

    def wait(self, queue: str) -> None:
        claim = {"robot": self.name, "names": [workload.name(queue)], "wait": "30s"}
        self.api.call(f"/queues/{queue}/claim", claim | {"wait": "0s"})
        self.record("waiting", queue=queue)
        while True:
            self.api.call(f"/queues/{queue}/claim", claim)


if __name__ == "__main__":
    {"adder": Adder, "waiter": Waiter}[sys.argv[1]](*sys.argv[1:]).run()
