"""Refuses to save a plain step while Django or SQLAlchemy holds writes that a rollback or a crash could still undo."""

from ..._model.errors import FinalFailure
from . import django_connections, sqlalchemy_connections
from .usage import Usage, of_branch, running_steps, test_blocks


def listen() -> None:
    """Call it before a handler runs, which may begin a transaction before its first step."""
    sqlalchemy_connections.listen()
    django_connections.listen()


def enter_test() -> None:
    """The transactions that are open now are a test's, which rolls them back only at its end."""
    test_blocks.set(django_connections.open_blocks())


class WriteCheck:
    """For one call of a plain step's function. `with check:` surrounds it, and again the awaitable that it returns."""

    def __init__(self, step: str) -> None:
        listen()  # The handler may have imported a framework.
        django_connections.note_open()
        self._step = step
        self._usage = Usage()

    def __enter__(self) -> None:
        self._outside = running_steps.get()
        running_steps.set((*self._outside, self._usage))

    def __exit__(self, *_: object) -> None:
        running_steps.set(self._outside)

    async def find_writes(self, is_async: bool) -> FinalFailure | None:
        """Raises the driver's error if a transaction that the step has used is broken. Only `is_async` suspends."""
        for resource in dict.fromkeys([*self._usage.used, *of_branch()]):
            try:
                if not resource.is_open:
                    continue
                answer = resource.has_writes_async(self._usage) if is_async else None
                if await answer if answer else resource.has_writes(self._usage):
                    return FinalFailure(
                        f"the step {self._step!r} has returned inside a transaction with uncommitted writes, which a "
                        f"rollback or a crash would undo while later runs skip the step; {resource.advice}",
                        "uncommitted",
                    )
            except Exception:
                if resource in self._usage.used:
                    raise
        return None
