"""The signals that the ledger keeps for a running job. It hands one over only when a run ends with a wait."""

from __future__ import annotations

from ..._wire import format_ms, job_path, to_ms
from ..attempt import Attempt
from ..outcome import Outcome
from . import steps
from .history import ENTRY_PREFIX

# Followed by the fence of a run that has ended with `collecting`.
_NOTE_PREFIX = "acta.wait:collect:"


def may_exist(attempt: Attempt) -> bool:
    """Whether the job was sent more signals than it was handed. Its history does not always have their names."""
    saved = steps.read(attempt).copy()
    handed = sum(not entry.get("timedOut") for name, entry in saved.items() if name.startswith(ENTRY_PREFIX))
    sent, has_new_signal = 0, False
    for entry in attempt.holder.get(f"{job_path(attempt.id)}/history")["items"]:
        if entry["event"] == "signalled":
            sent, has_new_signal = sent + 1, True
        elif entry["event"] == "waited" and f"{_NOTE_PREFIX}{entry.get('fence')}" in saved:
            # That run found no signal. The counts alone cannot show this, because a restart discards signals.
            has_new_signal = False
    return has_new_signal and sent > handed


def collecting(attempt: Attempt) -> Outcome:
    """Takes the oldest kept signal, whatever its name, and lets the job run again at once."""
    return {"outcome": "wait", "signal": "acta.signals", "until": format_ms(to_ms(attempt.now()))}


def note_collecting(attempt: Attempt) -> None:
    attempt.report("steps", name=f"{_NOTE_PREFIX}{attempt.fence}", value=True)
