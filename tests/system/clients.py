"""The actors that use the Python client with a database URL. They are started like those in `system.actors`."""

import os
import sys
import time

import acta
from support import DEADLINE_S

from . import workload
from .actors import Actor, Producer


class ClientWorker(Actor):
    def run(self):
        worker = acta.Worker(acta.Client().queue(self.queue), concurrency=3)
        worker.handler(workload.name(self.queue))(self.work)
        worker.run()

    def work(self, item):
        claim, attempt = {"id": item.id, "fence": item.raw["fence"]}, item.raw["attempts"]
        seconds, first, later = item.payload["script"].split()
        outcome = first if attempt == 1 else later
        self.record("start", **claim, attempt=attempt, input=item.payload)
        self.pass_trap(item.id, claim["fence"])
        time.sleep(float(seconds))
        self.record("end", **claim, outcome=outcome)
        if outcome != "succeeded":
            raise (acta.BusinessException if outcome == "business" else RuntimeError)("as planned")
        return f"{item.id} {claim['fence']}"


class Enqueuer(Producer):
    def run(self):
        self.target = acta.Client(retry_for=DEADLINE_S).queue(self.queue)
        super().run()

    def add(self, number, items):
        return [{"id": added.id} for added in self.target.enqueue_many(items, idempotency_key=f"{self.name}-{number}")]


if __name__ == "__main__":
    os.environ["ACTA_URL"] = os.environ.get("DATABASE_URL", "sqlite:.orchestrator/acta.db")
    {"client": ClientWorker, "enqueuer": Enqueuer}[sys.argv[1]](*sys.argv[1:]).run()
