"""The data that requests and responses carry."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal

from .wire import parse_time

# The server omits `state` where the status implies it.
_STATE_OF_STATUS = {
    "processing": "running",
    "successful": "succeeded",
    "completed": "succeeded",
    "business-exception": "failed",
}
_JOB_QUEUE_STATUSES = ("queued", "completed", "failed")


@dataclass(frozen=True)
class Added:
    """`created` is false for a duplicate, and when the `idempotency_key` has been used before.

    `payload_differs` is true for a duplicate whose payload is not that of the existing item, which is kept.
    `replaced` is true if, with `on_duplicate="replace"`, the existing item got this payload.
    """

    id: str
    created: bool
    payload_differs: bool = field(default=False, compare=False)
    replaced: bool = field(default=False, compare=False)


@dataclass(frozen=True)
class Staged:
    """An item that exists once its transaction commits.

    In the outbox it has no `id` yet, and `created` is None, because duplicates are found on delivery.
    """

    id: str | None
    created: bool | None
    payload_differs: bool = False


@dataclass(frozen=True)
class Forked:
    """The result of `Client.fork`. A dry run has `None` for the `id`.

    `created` is false for a dry run, and when the `idempotency_key` has been used before. `repeats` names the steps and
    spawns whose work the fork does again, and the waits that need their signal again.
    """

    # Not `str | None`, which every caller would have to rule out.
    id: str | Any
    created: bool
    repeats: list[str]


@dataclass(frozen=True)
class ForkOrigin:
    """The job from which another was forked, and the first step that the fork runs itself."""

    id: str
    step: str


@dataclass(frozen=True)
class Failure:
    """A job's failure. In an on-failure handler, `id` and `attempts` are those of the job that has failed.

    `step` is the step that failed or was interrupted, such as "pay", or "pay#2" for the second call of that name.
    """

    kind: Literal["business", "system"]
    message: str
    code: str | None
    details: Any
    id: str | None = None
    attempts: int | None = None
    step: str | None = None


def parse_failure(job: dict[str, Any]) -> Failure | None:
    raw = job.get("exception")
    if not raw:
        return None
    return Failure(raw["kind"], raw["message"], raw.get("code"), raw.get("details"), step=raw.get("step"))


class Job:
    """A job at the time it was read. `raw` has every field that the server sent.

    `id`, `status`, `state`, `attempts` and `output` come from the ledger, and `progress_text` is the last text that
    `Item.progress` set, or `None`. A spawned job has a `parent`, and may be `detached` from it. `payload`, `name`,
    `key`, `lane`, `metadata`, `cost`, `after`, `always` and `ref` are what it was added with; see `ItemOptions`.
    """

    def __init__(self, raw: dict[str, Any]) -> None:
        self.raw = raw
        self.id: str = raw["id"]
        self.payload: Any = raw["payload"]
        self.status: str = raw["status"]
        self.state: str = raw.get("state") or _STATE_OF_STATUS.get(self.status, self.status)
        self.attempts: int = raw["attempts"]
        self.name: str | None = raw.get("name")
        self.key: str | None = raw.get("key")
        self.lane: str | None = raw.get("lane")
        self.metadata: dict[str, str] = raw.get("metadata", {})
        self.cost: int = raw.get("cost", 1)
        self.output: Any = raw.get("output")
        # Not `progress`, which is the method of an `Item` that sets it.
        self.progress_text: str | None = raw.get("progress")
        self.after: list[str] = raw.get("after", [])
        self.always: bool = raw.get("always", False)
        self.ref: str | None = raw.get("ref")
        self.parent: str | None = raw.get("parent")
        self.detached: bool = raw.get("detached", False)

    @property
    def queue(self) -> str:
        """The qualified name of the job's queue, for `Client.queue`. The name in `raw` lacks the kind."""
        if "namespace" in self.raw:
            return f"plain/{self.raw['namespace']}"
        # Only the status tells the other kinds apart. Both have `claimed`, but in a job queue it covers two states,
        # so there it comes with `state`.
        in_job_queue = "state" in self.raw if self.status == "claimed" else self.status in _JOB_QUEUE_STATUSES
        return f"{'jobs' if in_job_queue else 'transactions'}/{self.raw['queue']}"

    @property
    def failure(self) -> Failure | None:
        """The latest failure. For a job of a failure queue, it is always the one that the job reports."""
        if raw := self.raw.get("failure"):
            return Failure(
                raw["kind"], raw["message"], raw.get("code"), None, raw["id"], raw["attempts"], raw.get("step")
            )
        return parse_failure(self.raw)

    @property
    def fork_of(self) -> ForkOrigin | None:
        """Where the job comes from, if `Client.fork` has added it."""
        raw = self.raw.get("forkOf")
        return ForkOrigin(raw["id"], raw["step"]) if raw else None

    @property
    def forks(self) -> list[str]:
        """The ids of the job's latest 100 forks, oldest first."""
        return list(self.raw.get("forks", ()))

    @property
    def scheduled_at(self) -> datetime | None:
        """The time that the job stands for: its schedule's tick, or the `scheduled_at` that it was enqueued with."""
        tick = self.raw.get("scheduledAt")
        return parse_time(tick) if tick else None

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id} {self.status}>"


class JobPage(list[Job]):
    """A list of jobs from `Queue.find`. `cursor` leads to the next page, and is `None` on the last."""

    def __init__(self, jobs: Iterable[Job] = (), cursor: str | None = None) -> None:
        super().__init__(jobs)
        self.cursor = cursor
