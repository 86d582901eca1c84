"""The workflows that a seed stands for.

A *node* is a job's payload, and says all that the job and its descendants do. Its `after` has the keys of other nodes.
"""

import random
from dataclasses import dataclass
from typing import Any, Literal

from ..workload import FLOWS

Node = dict[str, Any]

GENERATIONS = 2


@dataclass
class Plan:
    name: str
    nodes: list[Node]
    cancel: str | None = None  # The key of a job to cancel while the workflow runs.
    force: bool = False
    delay_s: float = 0  # Before the cancel, and before an early retry.
    retry: Literal["early", "at rest"] | None = None


def plan(seed: str, planner: str, number: int) -> Plan:
    name, rng = f"{planner}-{number}", random.Random(f"{seed} {planner} {number}")
    if number == 0:
        return sampler(name)
    nodes: list[Node] = []
    size = rng.randint(3, 6)
    parent = rng.randrange(size)
    for index in range(size):
        nodes.append(random_node(rng, f"{name}.{index}", rng.choice(FLOWS), nodes, GENERATIONS * (index == parent)))
    cancel = rng.choice([None, None, nodes[parent]["key"], rng.choice(nodes)["key"]])
    retry = rng.choice([None, "early", "at rest", "at rest"])
    return Plan(name, nodes, cancel, rng.random() < 0.5, rng.uniform(0, 0.3), retry)


def node(key: str, queue: str, **fields: Any) -> Node:
    """A job that `fails`, or is `strict` and has an unsuccessful child, fails until its workflow is retried at rest."""
    return {"key": key, "queue": queue, "after": [], "always": False, "spawns": [], **fields}


def random_node(rng: random.Random, key: str, queue: str, earlier: list[Node], generations: int) -> Node:
    after = [other["key"] for other in rng.sample(earlier, min(len(earlier), rng.choice([0, 1, 1, 2])))]
    return node(
        key,
        queue,
        after=after,
        always=bool(after) and rng.random() < 0.4,
        # Concurrent workflows share these lanes.
        lane=rng.choice([None, None, "left", "right"]),
        seconds=rng.choice([0, 0, 0.05]),
        fails=rng.random() < 0.15,
        strict=rng.random() < 0.6,
        spawns=random_spawns(rng, key, generations) if generations else [],
    )


def random_spawns(rng: random.Random, parent: str, generations: int) -> list[dict[str, Any]]:
    spawns, awaited, count = [], [], rng.randint(1, generations + 1)
    for number in range(count):
        queue, detached, nodes = rng.choice(FLOWS), rng.random() < 0.15, []
        for index in range(rng.randint(1, 3)):
            below = generations - 1 if rng.random() < 0.2 else 0
            nodes.append(random_node(rng, f"{parent}.{number}-{index}", queue, [] if detached else awaited, below))
            awaited += [] if detached else nodes[-1:]
        spawns.append({"nodes": nodes, "detached": detached, "wait": number == count - 1 or rng.random() < 0.4})
    return spawns


def sampler(name: str) -> Plan:
    """Each planner's first workflow has every case that the corruptions need, whatever the seed."""
    here, there = FLOWS

    def spawn(*nodes: Node) -> list[dict[str, Any]]:
        return [{"nodes": list(nodes), "detached": False, "wait": True}]

    child = node(f"{name}.child", there, strict=True, spawns=spawn(node(f"{name}.grandchild", here, fails=True)))
    nodes = [
        node(f"{name}.first", here, lane="left"),
        node(f"{name}.flaky", here, lane="left", fails=True),
        node(f"{name}.parent", here, after=[f"{name}.first"], strict=True, spawns=spawn(child)),
        node(f"{name}.next", there, after=[f"{name}.flaky", f"{name}.parent"]),
        node(f"{name}.cleanup", there, after=[f"{name}.flaky"], always=True, fails=True),
    ]
    return Plan(name, nodes, retry="at rest")


def items(workflow: str, nodes: list[Node], ids: dict[str, str]) -> list[dict[str, Any]]:
    """The items of one call. They refer to each other by `ref`, and to the jobs of earlier calls by id."""
    return [
        {
            "name": workflow,
            "key": node["key"],
            "ref": node["key"],
            "lane": node.get("lane"),
            "after": [ids.get(key, key) for key in node["after"]],
            "always": node["always"],
            "payload": node,
        }
        for node in nodes
    ]
