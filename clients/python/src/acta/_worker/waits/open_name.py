"""Keeps parallel branches from calling one name. Its calls are told apart by their order, which must not vary."""

from weakref import ref

from ..._model.errors import ActaError, FinalFailure
from ..._runtime.threads import current_runner
from ..attempt import Attempt
from . import steps
from .history import SPAWN_PREFIX, Scope


class OpenName:
    """Of one call of a step or a spawn."""

    def __init__(self, attempt: Attempt, scope: Scope, name: str) -> None:
        # A call that has been cancelled yields the name to the next.
        self.was_cancelled = False
        self._attempt = attempt
        self._scope = scope
        self._name = name
        self._caller = ref(current_runner())

    async def hold(self, is_async: bool) -> None:
        scope, key = self._scope, (self._name,)
        while (rival := scope.open.setdefault(key, self)) is not self:
            if is_async:
                await self._attempt.calls.let_cancellations_arrive()
            if not rival.was_cancelled:
                raise self._clash()
            if scope.open.get(key) is rival:
                del scope.open[key]
        if self._attempt.history.is_parallel(scope, key, self._caller):
            raise self._clash()

    def note_return(self) -> None:
        self._attempt.history.note_return(self._scope, (self._name,), self._caller)

    def release(self) -> None:
        if self._scope.open.get((self._name,)) is self:
            del self._scope.open[self._name,]

    def _clash(self) -> ActaError:
        kind, name = "spawn" if self._name.startswith(SPAWN_PREFIX) else "step", self._name.removeprefix(SPAWN_PREFIX)
        message = (
            f'two parallel branches run a {kind} named "{name}", so a later run could swap their results; '
            f'give each branch or turn its own name, such as "{name}-1"'
        )
        return steps.end_run(self._attempt, self._scope, FinalFailure(message, "step-name-clash"))
