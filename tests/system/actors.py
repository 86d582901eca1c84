"""The clients. Each is a process in the run's folder: `python -m system.actors ROLE NAME SEED QUEUE ACCESS`."""

import itertools
import json
import os
import random
import sys
import time
import uuid
from concurrent import futures
from pathlib import Path

from support.postgres import SqlError, sql

from . import workload
from .api import Api
from .history import read, record

HERE = Path()
STOP = Path("stop-producing")
# Producers wait at this backlog, so that a slow machine gets less work.
BACKLOG = 20
# Stretches the clients' pauses, for a run whose database needs more of the machine.
SLOWDOWN = int(os.environ.get("SYSTEM_SLOWDOWN", "1"))
# Makes the HTTP workers claim only the workload's jobs, for a run that puts others into their queues.
CLAIMS_BY_NAME = "SYSTEM_CLAIMS_BY_NAME" in os.environ


class Actor:
    def __init__(self, role, name, seed, queue, access):
        """`access` is a token, or for the application its database's URL."""
        self.role, self.name, self.seed, self.queue, self.access = role, name, seed, queue, access
        self.api = Api(HERE, access)

    def record(self, event, **fields):
        record(HERE, event, role=self.role, actor=self.name, **fields)

    def post(self, route, body, key=None):
        return self.api.call(f"/queues/{self.queue}/{route}", body, key)

    def pass_trap(self, job, fence=0):
        """If a fault is looking for a victim of this role, waits for it to strike."""
        try:
            caught = Path(f"trap-{self.role}").rename(f"caught/{os.getpid()} {job} {fence}")
        except FileNotFoundError:
            return
        while caught.exists():
            time.sleep(0.05)

    def batches(self, marker):
        """Resumes after the last batch with a `marker` event. Yields at least one, to resolve a request in doubt."""
        done = sum(event["event"] == marker and event["actor"] == self.name for event in read(HERE / "history.jsonl"))
        for number in itertools.count(done):
            yield number, workload.batch(self.seed, self.name, number, self.queue)
            if STOP.exists():
                return
            time.sleep(0.2 * SLOWDOWN)


class Producer(Actor):
    def run(self):
        for number, items in self.batches("added"):
            while self.api.unfinished(self.queue) > BACKLOG and not STOP.exists():
                time.sleep(0.2 * SLOWDOWN)
            answers = self.add(number, items)
            # A producer that is killed here has to send the batch again.
            self.pass_trap(answers[0]["id"])
            added = [{**item, "id": answer["id"]} for item, answer in zip(items, answers, strict=True)]
            self.record("added", items=added)

    def add(self, number, items):
        return self.post("items", {"items": items}, f"{self.name}-{number}")["items"]


class Application(Actor):
    """Saves orders together with their outbox rows. If a commit is in doubt, the orders tell what happened."""

    def run(self):
        for number, items in self.batches("staged"):
            end = "ROLLBACK" if number % 4 == 1 else "COMMIT"
            self.record("staged", items=items, end=end)
            try:
                sql(self.access, f"BEGIN; {''.join(map(self.inserts, items))} {end};")
            except SqlError as error:
                print(error, file=sys.stderr)
            time.sleep(0.2 * SLOWDOWN)

    def inserts(self, item):
        options = json.dumps({"key": item["key"], "priority": item["priority"]})
        values = workload.name(self.queue), item["name"], json.dumps(item["payload"]), item.get("lane"), options
        row = ", ".join(f"'{value}'" if value else "NULL" for value in values)
        return f"""
            INSERT INTO orders VALUES ('{item["key"]}');
            INSERT INTO acta_outbox (namespace, name, payload, lane, options) VALUES ({row});"""


class HttpWorker(Actor):
    def run(self):
        rng, pool, settlements = random.Random(f"{self.seed} {self.name}"), futures.ThreadPoolExecutor(3), []
        while True:
            key, claim = uuid.uuid4().hex, {"count": rng.randint(1, 3)}
            if CLAIMS_BY_NAME:
                claim["names"] = [workload.name(self.queue)]
            items = self.exchange(key, settlements, claim)
            if rng.random() < 0.25:
                # As if the response had been lost.
                items = self.exchange(key, settlements, claim)
            running = [pool.submit(self.work, item) for item in items]
            while futures.wait(running, workload.LEASE_S / 4).not_done:
                self.heartbeat(items)
            settlements = [future.result() for future in running]

    def exchange(self, key, settlements, claim):
        if settlements:
            answer = self.post("settle", {"robot": self.name, "settlements": settlements, "claim": claim}, key)
            for sent, result in zip(settlements, answer["results"], strict=True):
                outcome = result.get("fault") or result["state"]
                outcome = "retried" if outcome in ("ready", "scheduled") else outcome
                self.record("settled", id=sent["id"], fence=sent["fence"], outcome=outcome)
        else:
            answer = self.post("claim", {"robot": self.name, "wait": "300ms", **claim}, key)
        items = answer.get("items", [])
        leases = [{field: item[field] for field in ("id", "fence", "claimedAt", "leaseExpiresAt")} for item in items]
        self.record("claimed", key=key, queue=self.queue, items=leases, at_ms=time.time() * 1000)
        return items

    def heartbeat(self, items):
        """Carries on after a lost lease, so that the ledger has to refuse the result."""
        claims = [{"id": item["id"], "fence": item["fence"]} for item in items]
        results = self.post("heartbeat", {"robot": self.name, "items": claims})["results"]
        renewed = [claim | result for claim, result in zip(claims, results, strict=True) if "fault" not in result]
        self.record("renewed", items=renewed)

    def work(self, item):
        claim = {"id": item["id"], "fence": item["fence"]}
        seconds, first, later = item["payload"]["script"].split()
        outcome = first if item["attempts"] == 1 else later
        self.record("start", **claim, attempt=item["attempts"], input=item["payload"])
        self.pass_trap(item["id"], item["fence"])
        time.sleep(float(seconds))
        self.record("end", **claim, outcome=outcome)
        if outcome == "succeeded":
            return {**claim, "outcome": "succeeded", "output": f"{item['id']} {item['fence']}"}
        return {**claim, "outcome": "failed", "kind": outcome}


class Repeater(Actor):
    """Works its own items, and adds each again later, when the successful ones are gone."""

    def run(self):
        for number, items in self.batches("repeated"):
            earlier = workload.batch(self.seed, self.name, number // 2, self.queue) if number else []
            items = [{**item, "dedupKey": item["key"]} for item in earlier + items]
            answers = self.post("items", {"items": items})["items"]
            self.record("repeated", items=[item | answer for item, answer in zip(items, answers, strict=True)])
            self.work()
        while self.api.unfinished(self.queue):
            self.work()
            time.sleep(0.1)

    def work(self):
        claim = {"robot": self.name, "count": 10, "lease": f"{workload.LEASE_S}s"}
        for item in self.post("claim", claim).get("items", []):
            settlement = {"id": item["id"], "fence": item["fence"], **self.result(item)}
            self.post("settle", {"robot": self.name, "settlements": [settlement]})

    def result(self, item):
        return {"outcome": "failed", "kind": "business"} if workload.is_kept(item) else {"outcome": "succeeded"}


class Corrector(Repeater):
    """Works its own items and closes their failures. It sends corrections again after their jobs have run."""

    def run(self):
        for _, items in self.batches("offered"):
            self.post("items", {"items": items})
            self.record("offered", items=items)
            self.close_failures()
        while self.close_failures() or self.api.unfinished(self.queue) or self.failures():
            time.sleep(0.1)

    def result(self, item):
        return {"outcome": "succeeded"} if "corrected" in item["payload"] else {"outcome": "failed", "kind": "business"}

    def failures(self):
        return self.api.call(f"/queues/{self.queue}/items?status=failed&handled=false")["items"]

    def close_failures(self):
        self.work()
        failures = self.failures()
        if ids := [item["id"] for item in failures if workload.is_kept(item)]:
            self.api.call("/jobs/bulk/handle", {"ids": ids, "reason": "not ours"})
        rows = [{"key": item["key"], "payload": workload.corrected(item)} for item in failures]
        for _ in range(2 if rows else 0):
            self.post("items?replaceFailed=true", {"items": rows})
            self.work()
        return failures


if __name__ == "__main__":
    roles = {"producer": Producer, "application": Application, "http": HttpWorker}
    roles |= {"repeater": Repeater, "corrector": Corrector}
    roles[sys.argv[1]](*sys.argv[1:]).run()
