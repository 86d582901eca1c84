"""The data that workflow requests return."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from .job import Failure, parse_failure

LinkStatus = Literal["unfinished", "succeeded", "failed", "cancelled", "missing"]


@dataclass(frozen=True)
class Signal:
    """A signal that was sent to a job."""

    name: str
    payload: Any


@dataclass(frozen=True)
class Step:
    """One call of a job's handler, from `Client.steps`. The second call of `pay` has the `name` `pay#2`.

    `value` is the saved JSON: a step's result, a spawn's ids, a sleep's deadline, a signal's payload, the payloads that
    `take_signals` got, the number of awaited children, or the answer of `patched`. `has_value` is false while the call
    is open, and after a failure or a timeout. `failures` has its failed tries, oldest first. `started_at` is when its
    last try or its wait began. Either time is `None` if it is not known.
    """

    name: str
    kind: Literal["step", "spawn", "sleep", "signal", "inbox", "children", "patch"]
    value: Any
    has_value: bool
    failures: list[Failure]
    started_at: datetime | None
    ended_at: datetime | None


@dataclass(frozen=True)
class Spawned:
    """`ids` has one id for each item, in order.

    `duplicates` has the indexes of the items whose deduplication key was taken. Their ids are those of existing jobs,
    which have not become children. `children` counts the awaited children of this spawn and the earlier ones.
    """

    ids: list[str]
    duplicates: list[int]
    detached: bool
    children: int

    @classmethod
    def _parse(cls, raw: dict[str, Any]) -> Spawned:
        return cls(list(raw["ids"]), list(raw["duplicates"]), raw["detached"], raw["children"])


@dataclass(frozen=True)
class ChildCounts:
    """How many of a job's children have each status. A `missing` one was deleted or pruned."""

    unfinished: int = 0
    succeeded: int = 0
    failed: int = 0
    cancelled: int = 0
    missing: int = 0

    @property
    def total(self) -> int:
        return self.unfinished + self.succeeded + self.failed + self.cancelled + self.missing

    @classmethod
    def _parse(cls, raw: dict[str, Any]) -> ChildCounts:
        return cls(raw["unfinished"], raw["succeeded"], raw["failed"], raw["cancelled"], raw["missing"])


@dataclass(frozen=True)
class JobResult:
    """A child or a dependency. One that is missing, or that the token may not read, has only `id` and `status`.

    In every kind of queue, `status` is `unfinished`, `succeeded`, `failed`, `cancelled` or `missing`.
    """

    id: str
    status: LinkStatus
    queue: str | None = None
    key: str | None = None
    payload: Any = None
    output: Any = None
    failure: Failure | None = None

    @classmethod
    def _parse(cls, raw: dict[str, Any]) -> JobResult:
        known = {name: raw.get(name) for name in ("queue", "key", "payload", "output")}
        return cls(raw["id"], raw["status"], **known, failure=parse_failure(raw))


@dataclass(frozen=True)
class GraphNode:
    """A job in a `Graph`. `label` is its key or ref. It is `folded` if the graph cannot hold all its children."""

    id: str
    queue: str | None
    state: str | None
    name: str | None
    label: str | None
    children: ChildCounts | None
    folded: bool

    @classmethod
    def _parse(cls, raw: dict[str, Any]) -> GraphNode:
        children = ChildCounts._parse(raw["children"]) if "children" in raw else None
        return cls(
            raw["id"], raw.get("queue"), raw.get("state"), raw.get("name"), raw.get("label"), children, raw["folded"]
        )


@dataclass(frozen=True)
class GraphEdge:
    """`target` runs after `source`, or with `child` is its child."""

    source: str
    target: str
    child: bool


@dataclass(frozen=True)
class Graph:
    """The workflow around a job. It is `truncated` if jobs were left out, because it has at most 100."""

    nodes: list[GraphNode]
    edges: list[GraphEdge]
    truncated: bool

    @classmethod
    def _parse(cls, raw: dict[str, Any]) -> Graph:
        edges = [GraphEdge(edge["from"], edge["to"], edge["child"]) for edge in raw["edges"]]
        return cls([GraphNode._parse(node) for node in raw["nodes"]], edges, raw["truncated"])


@dataclass(frozen=True)
class Retried:
    """How many jobs a retry restarted, and how many it could not. `refusals` has the reasons for up to 100, by id."""

    changed: int
    refused: int
    refusals: dict[str, str]

    @classmethod
    def _parse(cls, raw: dict[str, Any]) -> Retried:
        return cls(raw["changed"], raw["refused"], {refusal["id"]: refusal["detail"] for refusal in raw["refusals"]})
