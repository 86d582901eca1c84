"""The statements that save a step in an application's transaction, and the meaning of their errors."""

import json
import secrets
from typing import Any

from .._model.errors import ActaError, LeaseLost, Unavailable
from .._model.json import encode
from .connection import Driver, diagnose
from .faults import CANCEL_REQUESTED
from .savepoints import TransactionEnded
from .staging import OLD_LEDGER, Statement, Statements

_STEP = "CAST(? AS text), CAST(? AS text), CAST(CAST(? AS text) AS bigint), CAST(? AS text)"
_BEGIN = f"SELECT CAST(json_build_array(saved, value) AS text) FROM acta.begin_step({_STEP})"
_SAVE = f"""
SELECT acta._step_transaction(CAST(? AS text), CAST(? AS text))
FROM acta.save_step({_STEP}, CAST(CAST(? AS text) AS json))
"""
_HAS_STEP = f"SELECT CAST(acta._has_step({_STEP}) AS text)"
# A setting lists the marks of the transaction, because a rollback to a savepoint takes back what was added to it.
_MARKS = "concat(current_setting('acta.replayed', true))"
_MARK = f"""
SELECT CAST(pg_current_xact_id() AS text) || left(set_config('acta.replayed', {_MARKS} || CAST(? AS text), true), 0)
"""
_HAS_MARK = f"""
SELECT CAST(CASE WHEN id = pg_current_xact_id_if_assigned() THEN strpos({_MARKS}, CAST(? AS text)) > 0
                 ELSE pg_xact_status(id) IS DISTINCT FROM 'aborted' END AS text)
FROM (SELECT CAST(CAST(? AS text) AS xid8) AS id) marked
"""

_PLAIN_STEP = "or else open the transaction inside a plain `step`, which runs at least once"
_PROBLEMS = {
    "3F000": f"this database holds no ledger; pass a connection to the ledger's database, {_PLAIN_STEP}",
    "42883": OLD_LEDGER,
    "42501": "this role may not use the ledger; have the ledger's owner run `SELECT acta.grant_to('ROLE')`",
}


class StepRefused(ActaError):
    """The ledger does not take the step: its value is too large, or its job has too many."""


class CancelRequested(ActaError):
    """The ledger takes no further step of the job."""


class UnknownJob(ActaError):
    """The ledger in the application's database does not have the job."""


class StepRecord:
    """For one call of a step. The test kit has a subclass, which leaves a real ledger alone."""

    def __init__(self, driver: Driver, queue: str, job_id: str, fence: int, name: str) -> None:
        self.driver = driver
        self.queue = queue
        self.job_id = job_id
        self.fence = fence
        self.name = name

    def prepare(self) -> Statements[None]:
        """What comes before the savepoint."""
        if not self.driver.is_postgres:
            raise self.problem(
                f"this connection is to {self.driver.database}; "
                f"pass one to the PostgreSQL database that holds the ledger, {_PLAIN_STEP}"
            )
        yield from ()

    def begin(self) -> Statements[tuple[bool, Any]]:
        """Whether the step is saved already, and its stored value. If not, no commit succeeds until `save`."""
        is_saved, stored = json.loads((yield from self._call(_BEGIN, self._step)))
        return is_saved, stored

    def save(self, stored: Any) -> Statements[str | None]:
        """Return the step's transaction: a text with which the ledger can tell whether it was rolled back."""
        return str((yield from self._call(_SAVE, [self.job_id, self.name, *self._step, encode(stored).decode()])))

    def is_saved(self) -> Statements[bool]:
        """Whether this run's saving of the step has not been rolled back."""
        return bool((yield from self._call(_HAS_STEP, self._step)) == "true")

    def mark(self) -> Statements[str]:
        """For a replayed step: something that a rollback undoes, as it would have undone the step."""
        token = f":{secrets.token_hex(4)}"
        return f"{(yield Statement(_MARK, [token], returns=True))}{token}"

    def has_mark(self, mark: str) -> Statements[bool]:
        transaction, _, token = mark.partition(":")
        return bool((yield Statement(_HAS_MARK, [token, transaction], returns=True)) == "true")

    def problem(self, reason: str, kind: type[ActaError] = ActaError) -> ActaError:
        return kind(f"the step {self.name!r} cannot be saved in this transaction: {reason}")

    @property
    def _step(self) -> list[str | None]:
        return [self.queue, self.job_id, str(self.fence), self.name]

    def _call(self, sql: str, parameters: list[str | None]) -> Statements[Any]:
        try:
            return (yield Statement(sql, parameters, returns=True))
        except Exception as error:
            if hasattr(error, "hide_parameters"):  # SQLAlchemy's message would show the step's value.
                error.hide_parameters = True
            if explanation := self._explain(sql, *diagnose(error)):
                raise explanation from error
            raise

    def _explain(self, sql: str, sqlstate: str | None, message: str) -> Exception | None:
        if sqlstate == CANCEL_REQUESTED:
            return CancelRequested(message)
        match sqlstate:
            case "ACTA1":
                return StepRefused(message)
            case "ACTA2":
                advice = f"pass a connection to the database of the worker's ledger, {_PLAIN_STEP}"
                return self.problem(f"this database holds another ledger, without {self.job_id}; {advice}", UnknownJob)
            case "ACTA3":
                return LeaseLost(message)
            case "ACTA4":
                return TransactionEnded() if sql == _SAVE else self.problem(message)
            case "ACTA5":  # As in an outage, the job is not to blame.
                return self.problem(message, Unavailable)
        return self.problem(_PROBLEMS[sqlstate]) if sqlstate in _PROBLEMS else None
