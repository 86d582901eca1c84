"""When the jobs of workflows can have ended, as positions in the clients' history.

A handler records its end before it settles, and a planner its cancel before it sends it. Each position is therefore a
lower bound, and whatever had to wait for the job must come later. The ledger's clock plays no part.
"""

import math
from typing import Any

from ..history import Evidence, claim_of

Job = dict[str, Any]
Event = dict[str, Any]

NEVER = math.inf


def has_succeeded(job: Job) -> bool:
    return job["status"] in ("succeeded", "successful")


def was_cancelled(job: Job, history: list[Event]) -> bool:
    return job["status"] == "cancelled" or any(entry["event"] in ("cancelled", "cancel-requested") for entry in history)


class Timeline:
    def __init__(self, run: Evidence) -> None:
        self.jobs: dict[str, Job] = run.flows
        self.by_key = {job["key"]: job for job in self.jobs.values()}
        self.events = run.events
        self.ends = run.positions("flow-end")
        self.cancels = {event["id"]: position for position, event in reversed(self.all("flow-cancel"))}
        self.retries = {event["workflow"]: (position, event["fences"]) for position, event in self.all("flow-retry")}

    def all(self, kind: str) -> list[tuple[int, Event]]:
        return [(position, event) for position, event in enumerate(self.events) if event["event"] == kind]

    def dependencies(self, job: Job) -> list[Job]:
        """Those that the plan asked for, whatever the ledger has made of them."""
        return [self.by_key[key] for key in job["payload"]["after"]]

    def success(self, job: Job) -> float:
        return self.ends.get(claim_of(job), NEVER) if has_succeeded(job) else NEVER

    def failure(self, job: Job, history: list[Event]) -> float:
        fences = [entry.get("fence") for entry in history if entry["event"] == "failed"]
        return min((self.ends.get((job["id"], fence), NEVER) for fence in fences), default=NEVER)

    def cancellation(self, job: Job) -> float:
        """The earliest cause: a planner's request, a dependency that did not succeed, or a cancelled parent."""
        if not was_cancelled(job, job["history"]):
            return NEVER
        causes = [self.cancels.get(job["id"], NEVER)]
        for other in [] if job["payload"]["always"] else self.dependencies(job):
            causes += [self.failure(other, other["history"]), self.cancellation(other)]
        if "parent" in job and not job.get("detached"):
            causes.append(self.cancellation(self.jobs[job["parent"]]))
        return min(causes)

    def first_end(self, job: Job) -> float:
        return min(self.success(job), self.failure(job, job["history"]), self.cancellation(job))

    def end_for(self, job: Job, claim: Event) -> float:
        """The end of `job` that another job's claim had to wait for.

        A retry at rest separates two rounds, and a claim of the second needs the second end. Any other restart may come
        just after the waiter was released, so then only the first end is certain.
        """
        retried_at, fences = self.retries.get(job["name"], (None, {}))
        kinds = [entry["event"] for entry in job["history"]]
        if retried_at is None or "restarted" not in kinds or claim["fence"] <= fences.get(claim["id"], 0):
            return self.first_end(job)
        since = job["history"][kinds.index("restarted") :]
        return retried_at if was_cancelled(job, since) else min(self.success(job), self.failure(job, since))
