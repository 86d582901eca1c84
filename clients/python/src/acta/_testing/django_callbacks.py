"""Sends the tasks that Django's backend keeps for a commit, which never comes inside a `TestCase`."""

import sys
from functools import partial

from .application import has_only_test_case_open

_BACKEND = "acta.django._backend"

# Sending a task makes a request, which must not send the later tasks first.
_sending: set[object] = set()


def send_due_tasks() -> None:
    """Django drops the callbacks of an `atomic()` that rolls back. Those of the backend act only once."""
    if _BACKEND not in sys.modules or not sys.modules["django.conf"].settings.configured:
        return
    for connection in sys.modules["django.db"].connections.all(initialized_only=True):
        if connection in _sending or not has_only_test_case_open(connection):
            continue
        _sending.add(connection)
        try:
            for _, callback, _ in list(connection.run_on_commit):
                if isinstance(callback, partial) and getattr(callback.func, "__module__", None) == _BACKEND:
                    callback()
        finally:
            _sending.discard(connection)
