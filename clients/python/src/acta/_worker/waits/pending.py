"""The waits of a run that are not over. The server joins them into one outcome."""

from ..outcome import RELEASE, Outcome

# A `signal` and an `until`, as the server describes a wait.
Pending = dict[str, str]


class PendingWaits:
    def __init__(self) -> None:
        # Whether the waits of an async handler have ended its run, even if it has caught their exceptions.
        self.has_halted = False
        # Whether a blocking wait has raised in the handler's own thread or task. Other branches may still go on.
        self.has_halted_owner = False
        self.is_leaving = False
        # Whether one of the waits is for a limit that the job holds.
        self.is_held = False
        self._fixed_outcome: Outcome | None = None
        self._waits: dict[object, Pending] = {}
        self._abandoned: set[object] = set()

    def add(self, key: object, wait: Pending) -> None:
        self._waits[key] = wait

    def remove(self, key: object) -> None:
        self._waits.pop(key, None)

    def is_open(self, key: object) -> bool:
        return key in self._waits and key not in self._abandoned

    def abandon(self, key: object) -> None:
        """Forget a cancelled wait, unless the cause is another wait's exception, as in a task group."""
        if not self.is_leaving:
            self._abandoned.add(key)

    def is_abandoned(self, key: object) -> bool:
        return key in self._abandoned

    def halt(self, outcome: Outcome) -> None:
        """For a run that cannot go on in any branch."""
        self._fixed_outcome = outcome
        self.has_halted = True

    def outcome(self) -> Outcome:
        if self._fixed_outcome:
            return self._fixed_outcome
        waits = [wait for key, wait in list(self._waits.items()) if key not in self._abandoned]
        if not waits:
            return RELEASE
        return {"outcome": "wait", "waits": waits, **({"reason": "held"} if self.is_held else {})}
