"""What a job's earlier runs have saved, and how far this run has come through it."""

import hashlib
import threading
from contextvars import ContextVar
from typing import Any, NamedTuple

from typing_extensions import Self

SPAWN_PREFIX = "acta.spawn:"
CHILDREN_PREFIX = "acta.children:"
# Marks a step whose function is not async but returned an awaitable, as `lambda: fetch()` does. A later run does not
# call the function, and so has no other way to know that its caller will await the result.
AWAITED_PREFIX = "acta.await:"
PATCH_PREFIX = "acta.patch:"
WAIT_PREFIX = "acta.wait:"
UNTIL_PREFIX = "acta.wait:until:"
END_PREFIX = "acta.wait:end:"
INNER_PREFIX = "acta.wait:inner:"
OUTER_PREFIX = "acta.wait:outer:"
# The ledger's log of the signals that it has delivered, and of the timeouts that it has confirmed.
ENTRY_PREFIX = "wait:"

_WAIT_MARKERS = ("acta.wait:sleep:", UNTIL_PREFIX, "acta.wait:children:")
_MAX_SHORT_BYTES = 64


def short(text: str) -> str:
    """`text`, or a digest of it that fits into a step's name."""
    encoded = text.encode()
    return text if len(encoded) <= _MAX_SHORT_BYTES else hashlib.sha256(encoded).hexdigest()[:32]


def entry_number(name: str) -> int:
    return int(name.removeprefix(ENTRY_PREFIX))


def is_marker(name: str) -> bool:
    """Whether a run comes to this step whenever it passes the place that saved it."""
    return name.startswith(_WAIT_MARKERS) or not name.startswith((WAIT_PREFIX, PATCH_PREFIX))


class Branch(NamedTuple):
    """Where one task or thread of a handler stands. The order between parallel branches differs from run to run."""

    run: object
    # The steps whose functions are running, outermost first.
    steps: tuple[str, ...] = ()
    # The last step or spawn that has ended outside any step.
    anchor: str | None = None
    # The notes in which the unnamed signal waits that were passed expect the name of the next step.
    next_notes: tuple[str, ...] = ()

    @property
    def within(self) -> str | None:
        return short(self.steps[-1]) if self.steps else None


current_branch: ContextVar[Branch | None] = ContextVar("acta.branch", default=None)


class History:
    def __init__(self) -> None:
        # None until they are read.
        self.saved: dict[str, Any] | None = None
        # The names of those that earlier runs have saved.
        self.earlier: frozenset[str] = frozenset()
        # Whether the ledger can wait for any signal. None until it has said so.
        self.waits_for_any: bool | None = None
        # The saved steps that this run has come to.
        self.reached: set[str] = set()
        # The handler's steps and spawns that have ended in this run, and how many children those have.
        self.passed: set[str] = set()
        self.children = 0
        # The key of each named wait that has begun and is neither over nor cancelled, by its kind and name.
        self.open_waits: dict[tuple[str, ...], object] = {}
        # Held from reading the steps of a wait until they are saved.
        self.lock = threading.RLock()
        self._counts: dict[tuple[str, ...], int] = {}
        self._counting = threading.Lock()
        self._run = object()

    @property
    def branch(self) -> Branch:
        branch = current_branch.get()
        return branch if branch and branch.run is self._run else Branch(self._run)

    def move(self, **changes: Any) -> None:
        """Change the caller's branch."""
        current_branch.set(self.branch._replace(**changes))

    def count(self, *identity: str, by: int = 1) -> int:
        """Count a call, and return how many of its kind this run has made."""
        with self._counting:
            count = self._counts[identity] = self._counts.get(identity, 0) + by
        return count

    def starting_with(self, prefix: str) -> dict[str, Any]:
        steps = list((self.saved or {}).items())  # Another branch may be saving one.
        return {name: value for name, value in steps if name.startswith(prefix)}

    def free_entries(self) -> dict[str, Any]:
        """The log's entries that no wait has taken, oldest first."""
        entries = self.starting_with(ENTRY_PREFIX)
        free = entries.keys() - {end["step"] for end in self.starting_with(END_PREFIX).values()}
        return {name: entries[name] for name in sorted(free, key=entry_number)}

    def is_replaying(self) -> bool:
        """Whether an earlier run went further than this one has."""
        ahead = self.earlier - self.reached - self._skipped()
        if any(is_marker(name) and not name.startswith(ENTRY_PREFIX) for name in ahead):
            return True
        # The log is the only trace of the waits of a client that does not declare them.
        return not self.starting_with(UNTIL_PREFIX) and bool(self.free_entries())

    def _skipped(self) -> set[str]:
        """The markers inside saved steps, which no run comes to again."""
        saved, skipped = self.saved or {}, set()
        for marker in self.starting_with(INNER_PREFIX).values():
            outer = saved.get(OUTER_PREFIX + short(marker))
            if outer is None or any(step in saved or AWAITED_PREFIX + step in saved for step in outer):
                skipped.add(marker)
        return skipped


class Within:
    """Surrounds a step's function. Not `@contextmanager`, which cannot pass on a frozen dataclass exception."""

    def __init__(self, history: History, step: str) -> None:
        self._outside = history.branch._replace(next_notes=())
        self._step = step

    def __enter__(self) -> Self:
        current_branch.set(self._outside._replace(steps=(*self._outside.steps, self._step)))
        return self

    def __exit__(self, *_: object) -> None:
        current_branch.set(self._outside)
