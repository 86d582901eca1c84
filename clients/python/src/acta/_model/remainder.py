"""What a robot leaves in its queue, and why."""

from dataclasses import dataclass
from datetime import datetime

_FINAL = ("succeeded", "failed", "cancelled")


@dataclass(frozen=True)
class Remainder:
    """A queue at the time when a loop or worker found nothing more to claim.

    `states` counts all its jobs by state, and is None if the counts could not be read. `reason` says why the last
    claim was empty, `next_at` when that may change, and `limits` which limits were reached. If the queue does not
    exist, `other_queues` has the queues of other kinds with the same name. `suspensions` describes each pause or
    suspension that kept jobs from the robot.

    A run leaves the jobs that are not yet due, paused, waiting for a signal or other jobs, or held by other robots. It
    logs these facts in one line, as a warning unless every job has finished. The reasons are those of the HTTP API, or
    `undecryptable` if the run gave up because it kept claiming the same jobs, whose key or Django task it lacks.
    """

    queue: str
    states: dict[str, int] | None
    reason: str
    next_at: datetime | None
    limits: tuple[str, ...]
    other_queues: tuple[str, ...] = ()
    suspensions: tuple[str, ...] = ()

    @property
    def unfinished(self) -> int | None:
        """How many jobs have not succeeded, failed or been cancelled, including those that other robots hold."""
        if self.states is None:
            return None
        return sum(count for state, count in self.states.items() if state not in _FINAL)

    def __str__(self) -> str:
        counts = ", ".join(f"{count} {state}" for state, count in (self.states or {}).items())
        parts = [
            "counts unavailable" if self.states is None else f"{self.unfinished} unfinished",
            counts and f"states: {counts}",
            f"reason: {self.reason}",
            f"next at {self.next_at.isoformat(timespec='milliseconds')}" if self.next_at else "",
            *self.limits,
            *self.suspensions,
            suggest(self.other_queues) if self.other_queues else "",
        ]
        return f"{self.queue}: {'; '.join(filter(None, parts))}"


def suggest(queues: tuple[str, ...]) -> str:
    return f"did you mean {' or '.join(queues)}?"
