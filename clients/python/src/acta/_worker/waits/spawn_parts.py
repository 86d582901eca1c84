"""A spawn whose children go to several queues.

The server adds to one queue at a time, so such a spawn is sent in parts, each of which is saved as a spawn of its own.
A note then records which items each part holds. Without that note, the spawn is unfinished.
"""

import hashlib
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from ..._model.json import encode
from ..._model.workflow import JobResult, Spawned
from .history import SPAWN_PREFIX, short

_PART_PREFIX = "acta.part:"
_NOTE_PREFIX = "acta.wait:parts:"

Saved = dict[str, Any]
# The value of a note: for the saved name of each part, the places of its items in the caller's list.
Layout = dict[str, list[int]]


@dataclass
class Part:
    queue: str
    # The places of its items in the caller's list.
    indexes: list[int] = field(default_factory=list)
    step: str = ""

    @property
    def saved_as(self) -> str:
        return SPAWN_PREFIX + self.step


def note_name(step: str) -> str:
    return _NOTE_PREFIX + short(step)


def divide(step: str, queues: list[str], items: list[dict[str, Any]]) -> list[Part]:
    """The parts, in the order in which to send them. A queue has several only if `after` leads back to it."""
    parts: list[Part] = []
    last_of_queue: dict[str, int] = {}
    part_of_ref: dict[str, int] = {}
    for index, (queue, item) in enumerate(zip(queues, items, strict=True)):
        earliest = max((part_of_ref.get(name, 0) for name in item.get("after", ())), default=0)
        if last_of_queue.get(queue, -1) < earliest:
            last_of_queue[queue] = len(parts)
            parts.append(Part(queue))
        parts[last_of_queue[queue]].indexes.append(index)
        if (ref := item.get("ref")) is not None:
            if ref in part_of_ref:
                raise ValueError(f"items[{index}] has the ref {ref!r}, which an earlier item has too")
            part_of_ref[ref] = last_of_queue[queue]
    _name(step, parts, items)
    return parts


def _name(step: str, parts: list[Part], items: list[dict[str, Any]]) -> None:
    """A later run finds a saved part by its queue, size and refs, even if its list has the queues in another order."""
    earlier_parts: dict[str, int] = {}
    for part in parts:
        number = earlier_parts[part.queue] = earlier_parts.get(part.queue, 0) + 1
        shape = encode([part.queue, number, [items[index].get("ref") for index in part.indexes]])
        part.step = f"{_PART_PREFIX}{hashlib.sha256(shape).hexdigest()[:16]}:{short(step)}"


def take_parts(calls: list[dict[str, Any]]) -> dict[str, tuple[str | None, int | None]]:
    """The server lists each part as a call of its own. Take those out of `calls`, and return `History.parts`."""
    prefix, spawns = SPAWN_PREFIX + _PART_PREFIX, {}
    parts = [call for call in calls if call["id"].startswith(prefix)]
    for part in sorted(parts, key=lambda call: call.get("position") or 0):
        spawns[part["id"].removeprefix(prefix).partition(":")[2]] = part.get("within"), part.get("position")
    calls[:] = [call for call in calls if not call["id"].startswith(prefix)]
    return spawns


def saved_parts(saved: Saved, step: str) -> set[str]:
    prefix, label = SPAWN_PREFIX + _PART_PREFIX, short(step)
    names = (name for name in list(saved) if name.startswith(prefix))
    return {name for name in names if name.removeprefix(prefix).partition(":")[2] == label}


def join(saved: Saved, layout: Layout) -> Spawned:
    """The result of these parts together, in the caller's order."""
    parts = [(Spawned._parse(saved[name]), indexes) for name, indexes in layout.items()]
    ids = sorted(pair for part, indexes in parts for pair in zip(indexes, part.ids, strict=False))
    taken = {indexes[duplicate] for part, indexes in parts for duplicate in part.duplicates}
    return Spawned(
        ids=[job_id for _, job_id in ids],
        duplicates=[place for place, (index, _) in enumerate(ids) if index in taken],
        detached=parts[0][0].detached,
        children=max(part.children for part, _ in parts),
    )


def in_callers_order(saved: Saved, pages: Iterable[list[JobResult]]) -> Iterator[list[JobResult]]:
    """The ledger lists children part by part. Hold each back until those that the caller put before it have come."""
    expected = deque(_awaited_ids(saved.copy()))
    if not expected:
        yield from pages
        return
    held: dict[str, JobResult] = {}
    for page in pages:
        held.update((result.id, result) for result in page)
        ready = []
        while expected and expected[0] in held:
            ready.append(held.pop(expected.popleft()))
        yield ready
    # The listing leaves out children of another status, and those of later spawns.
    yield [held.pop(job_id) for job_id in expected if job_id in held] + list(held.values())


def _awaited_ids(saved: Saved) -> list[str]:
    """All the job's awaited children in the order of its calls, or none if the ledger has them in that order."""
    layouts = [layout for name, layout in saved.items() if name.startswith(_NOTE_PREFIX)]
    if not layouts:
        return []
    joined = {name for layout in layouts for name in layout}
    spawns = [join(saved, layout) for layout in layouts]
    spawns += [Spawned._parse(saved[name]) for name in saved if name.startswith(SPAWN_PREFIX) and name not in joined]
    ids = []
    for spawn in sorted(spawns, key=lambda spawn: spawn.children):
        if not spawn.detached:
            duplicates = set(spawn.duplicates)
            ids += [job_id for index, job_id in enumerate(spawn.ids) if index not in duplicates]
    return ids
