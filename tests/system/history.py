"""What the clients saw, and the evidence that a run leaves for the checks.

All clients append to one file, one write for each event, so the order of its lines needs no clock.
"""

import json
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime


def record(folder, event, **fields):
    # The leading newline ends any line that a kill has cut short.
    with open(folder / "history.jsonl", "ab", buffering=0) as file:
        file.write(f"\n{json.dumps({'event': event, **fields})}\n".encode())


def read(path):
    """The complete JSON lines of a file."""
    events = []
    for line in filter(None, path.read_text().splitlines()):
        with suppress(json.JSONDecodeError):
            events.append(json.loads(line))
    return events


def millis(timestamp):
    return round(datetime.fromisoformat(timestamp.replace("Z", "+00:00")).timestamp() * 1000)


def claim_of(event):
    return event["id"], event.get("fence", 0)


def grouped(values, key):
    groups = defaultdict(list)
    for value in values:
        groups[key(value)].append(value)
    return groups


@dataclass
class Evidence:
    events: list
    jobs: dict  # The ledger's items by id, each with its full `queue` and its `history`.
    bad: list  # The bad jobs, in the form of `jobs`. Neither that nor `events` has them.
    children: dict  # Whether each process that they left behind is still running.
    unpruned: list  # The keys of the items that are left in the pruned queue.
    corrected: list  # The items of the corrected queue, in the form of `jobs`.
    failures: dict  # That queue's failure counts.
    controlled: list  # The items of the controlled queue, oldest first.
    flows: dict  # The jobs of workflows, in the form of `jobs`.
    sharing: list  # The items of the queues that share a limit.
    reports: list  # Those of their failure queues.
    files: dict  # Each job's attachments, with the digest of what was `downloaded`.
    orders: list  # The keys that the application's database has committed.
    outbox_rows: int
    schedules: list  # Their status by name, before and after the faults.
    drain: dict
    doctor: dict

    def all(self, kind, /, **fields):
        return [event for event in self.events if event["event"] == kind and fields.items() <= event.items()]

    def jobs_in(self, queue):
        return [job for job in self.jobs.values() if job["queue"] == queue]

    def with_role(self, *roles):
        return [job for job in self.controlled if job["payload"]["role"] in roles]

    def positions(self, kind):
        return {claim_of(event): index for index, event in enumerate(self.events) if event["event"] == kind}

    def promised(self):
        """The items of acknowledged adds and committed transactions, each source's in order."""
        orders = set(self.orders)
        added = [item for event in self.all("added") for item in event["items"]]
        return added + [item for event in self.all("staged") for item in event["items"] if item["key"] in orders]

    def endings(self):
        """How each claim ended according to the ledger. A correct ledger has one ending for each."""
        endings = defaultdict(list)
        for job in self.jobs.values():
            for entry in job["history"]:
                endings[job["id"], entry.get("fence")].append(entry["event"])
            if job["status"] in ("succeeded", "successful", "completed"):
                endings[claim_of(job)].append("succeeded")
        return endings

    def accepted(self):
        """The claims whose result the ledger took. Unlike a zombie, each held its job from its start to its end."""
        results = ("succeeded", "failed", "retried")
        return {claim: ending for claim, endings in self.endings().items() for ending in endings if ending in results}
