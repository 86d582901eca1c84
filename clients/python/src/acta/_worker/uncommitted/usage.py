"""Which connections and sessions belong to a handler's branch, and which of them its running steps have used."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable
from contextvars import ContextVar
from weakref import ref

from ..._runtime.threads import Runner, current_runner


class Resource(ABC):
    """A connection or a session that may hold uncommitted writes."""

    # The two right forms, for its framework.
    advice: str

    def __init__(self) -> None:
        self.user: ref[Runner] | None = None
        # Whether its transaction has a transactional step. Only a plain step's own writes count then.
        self.is_shared = False

    def note_owner(self) -> None:
        user = ref(current_runner())
        if (ref(self), user) not in (entries := _of_branch.get()):
            kept = (entry for entry in entries if (other := entry[0]()) and other is not self and other.is_open)
            _of_branch.set((*kept, (ref(self), user)))
        self.user = user

    def note_use(self) -> None:
        self.is_shared = self.is_shared or _is_transactional.get()
        self.note_owner()
        for step in running_steps.get():
            if self not in step.used:
                step.used[self] = self.read()

    @property
    @abstractmethod
    def is_open(self) -> bool:
        """Whether it may have a transaction. It sends no statement."""

    def read(self) -> object:
        """Its state before a step's first statement, if `has_writes` will need that."""
        return None

    def hold_back(self) -> int:
        """How much work its framework is keeping for the commit. It sends no statement."""
        return 0

    @abstractmethod
    def has_writes(self, step: Usage) -> bool: ...

    def has_writes_async(self, step: Usage) -> Awaitable[bool] | None:
        """None if `has_writes` can ask from the event loop."""
        return None


class Usage:
    """Of one call of a plain step's function."""

    def __init__(self) -> None:
        # Each with its state before the step's first statement.
        self.used: dict[Resource, object] = {}
        self.held_back = {resource: resource.hold_back() for resource in of_branch()}


class TransactionalWork:
    """Marks the connections on which a transactional step begins."""

    def __enter__(self) -> None:
        _is_transactional.set(True)

    def __exit__(self, *_: object) -> None:
        _is_transactional.set(False)


# What a task or thread has used, or its parent before it started, each with that user. Siblings share nothing.
_of_branch: ContextVar[tuple[tuple[ref[Resource], ref[Runner]], ...]] = ContextVar("acta.resources", default=())
_is_transactional = ContextVar("acta.is_transactional", default=False)
running_steps: ContextVar[tuple[Usage, ...]] = ContextVar("acta.usage", default=())
# Under the test kit's driver, the depth of the test's own `atomic` blocks on each of Django's connections.
test_blocks: ContextVar[dict[int, int] | None] = ContextVar("acta.test_blocks", default=None)


def of_branch() -> list[Resource]:
    """Without those that another branch has taken over."""
    if not (entries := _of_branch.get()):
        return []
    return [each for entry, user in entries if (each := entry()) and each.user == user and each.is_open]
