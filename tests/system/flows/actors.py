"""The clients that add, operate and work workflows."""

import itertools
import sys
import time
import uuid
from concurrent import futures
from pathlib import Path
from typing import Any

from support import wait_for

from ..actors import SLOWDOWN, STOP, Actor
from ..api import Conflict
from ..workload import FLOWS, LEASE_S
from . import plans

ROBOTS = 2


def healed(workflow: str) -> Path:
    """Once this file exists, the workflow's jobs no longer fail."""
    return Path(f"scratch/healed-{workflow}")


class Planner(Actor):
    """Runs one workflow at a time. After a kill, it repeats the unfinished one."""

    def run(self) -> None:
        for number, _ in self.batches("flow-done"):
            plan = plans.plan(self.seed, self.name, number)
            ids = self.add(plan)
            target = ids[plan.cancel or plan.nodes[0]["key"]]
            if not healed(plan.name).exists():
                self.disturb(plan, target)
                # The last workflow is left to the checks, unless it is the one that the corruptions need.
                if not (fences := self.rest(plan, may_give_up=number > 0)):
                    return
                if plan.retry == "at rest":
                    self.record("flow-retry", workflow=plan.name, fences=fences)
                    healed(plan.name).touch()
            if plan.retry == "at rest":
                self.retry(target)
            self.record("flow-done", workflow=plan.name)

    def add(self, plan: plans.Plan) -> dict[str, str]:
        ids: dict[str, str] = {}
        for queue, group in itertools.groupby(plan.nodes, lambda node: node["queue"]):
            nodes = list(group)
            answer = self.api.call(
                f"/queues/{queue}/items", {"items": plans.items(plan.name, nodes, ids)}, nodes[0]["key"]
            )
            added = {node["key"]: item["id"] for node, item in zip(nodes, answer["items"], strict=True)}
            self.record("flow-added", ids=added)
            ids |= added
        return ids

    def disturb(self, plan: plans.Plan, target: str) -> None:
        if plan.cancel:
            time.sleep(plan.delay_s)
            self.record("flow-cancel", id=target)
            self.api.call("/jobs/bulk/cancel", {"ids": [target], "force": plan.force})
        if plan.retry == "early":
            time.sleep(plan.delay_s)
            self.retry(target)

    def retry(self, job: str) -> None:
        self.api.call(f"/jobs/{job}/retry", {"reason": "once more"})

    def rest(self, plan: plans.Plan, may_give_up: bool) -> dict[str, int] | None:
        """Waits until all the workflow's jobs have finished, and returns their fences."""

        def fences() -> dict[str, int] | None:
            found = {}
            for queue in FLOWS:
                for job in self.api.call(f"/queues/{queue}/items?name={plan.name}&limit=200")["items"]:
                    if "finishedAt" not in job:
                        return None
                    found[job["id"]] = job.get("fence", 0)
            return found

        def outcome() -> list[dict[str, int] | None]:
            # The queues are read one after the other, so a single pass could miss a new child.
            if (first := fences()) and first == fences():
                return [first]
            return [None] if may_give_up and STOP.exists() else []

        return wait_for(f"the workflow {plan.name} to end", outcome, 0.15 * SLOWDOWN)[0]


class FlowWorker(Actor):
    """Sends every spawn again in every run, so that the ledger has to recognise the replay."""

    def run(self) -> None:
        robots = [futures.ThreadPoolExecutor(1).submit(self.serve) for _ in range(ROBOTS)]
        for robot in futures.as_completed(robots):
            self.record("error", what=f"a robot of {self.name} ended with {robot.exception()!r}")

    def serve(self) -> None:
        # There are no heartbeats, so the lease has to cover all of a job's requests.
        request = {"robot": self.name, "wait": "300ms", "lease": f"{LEASE_S * SLOWDOWN}s"}
        while True:
            for item in self.post("claim", request, uuid.uuid4().hex).get("items", []):
                claim = {"id": item["id"], "fence": item["fence"]}
                self.record("flow-start", **claim)
                try:
                    outcome = self.work(item, claim)
                except Conflict:
                    continue
                self.record("flow-end", **claim, outcome=outcome["outcome"])
                [result] = self.post("settle", {"robot": self.name, "settlements": [claim | outcome]})["results"]
                if outcome["outcome"] == "succeeded" and "fault" not in result:
                    self.record("flow-settled", **claim, state=result["state"])

    def work(self, item: dict[str, Any], claim: dict[str, Any]) -> dict[str, Any]:
        node, path = item["payload"], f"/jobs/{item['id']}/children"
        ids, awaited, fails = {}, [], node.get("fails")
        for number, spawn in enumerate(node["spawns"]):
            step, nodes = f"spawn-{number}", spawn["nodes"]
            body = {"robot": self.name, "fence": item["fence"], "step": step, "detached": spawn["detached"]}
            body |= {"queue": nodes[0]["queue"], "items": plans.items(item["name"], nodes, ids)}
            spawned = self.api.call(path, body, conflict="lease-lost")
            added = {child["key"]: job for child, job in zip(nodes, spawned["ids"], strict=True)}
            self.record("flow-spawned", **claim, step=step, ids=added)
            # A parent that is killed here has to replay the spawn.
            self.pass_trap(item["id"], item["fence"])
            ids |= added
            awaited += [] if spawn["detached"] else spawned["ids"]
            if spawn["wait"] and awaited:
                counts = self.api.call(f"{path}/counts?first={spawned['children']}")
                if counts["unfinished"]:
                    self.record("flow-wait", **claim, children=awaited)
                    return {"outcome": "wait", "signal": "acta.children"}
                self.record("flow-proceed", **claim, children=awaited, counts=counts)
                fails = fails or (node.get("strict") and counts["succeeded"] < len(awaited))
        time.sleep(node.get("seconds", 0))
        if fails and not healed(item["name"]).exists():
            return {"outcome": "failed", "kind": "business"}
        return {"outcome": "succeeded"}


if __name__ == "__main__":
    {"planner": Planner, "flow": FlowWorker}[sys.argv[1]](*sys.argv[1:]).run()
