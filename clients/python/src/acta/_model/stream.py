"""What a reader of a job's stream gets."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, Literal

from .job import Failure


@dataclass(slots=True)
class StreamEvent:
    """One event of a job's feed. A reader who resumes after its `cursor` misses nothing, and gets nothing twice.

    - `"data"` is a `value` that the handler of `job` has emitted, under the name `stream` and inside `step`. The second
      call of the step "llm" is "llm#2". Later events have a higher `number`.
    - `"reset"` says that the code of `job` and `step` runs again. Discard the earlier events that it `voids`: those of
      both, from its `number` on.
    - `"progress"` has the latest `text`, and `"state"` the latest `state` of the unfinished job.
    - `"end"` has the final `state`, with the `output` or the `error`. The error leaves out its details.
    """

    type: Literal["data", "reset", "progress", "state", "end"]
    cursor: str
    job: str
    step: str | None = None
    stream: str | None = None
    number: int = 0
    value: Any = None
    text: str | None = None
    state: str | None = None
    output: Any = None
    error: Failure | None = None

    def voids(self, earlier: StreamEvent) -> bool:
        """Whether this is a reset that makes that event void."""
        is_same_code = (self.job, self.step) == (earlier.job, earlier.step)
        return (self.type, earlier.type) == ("reset", "data") and is_same_code and earlier.number >= self.number
