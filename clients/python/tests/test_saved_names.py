"""Stored steps name this package's classes by the modules that they had when they were first released."""

import pytest

import acta
from acta._worker.waits import step_values

JOB = {"id": "1", "payload": [1], "status": "failed", "attempts": 1, "queue": "q"}
VALUES = {
    "acta._job:Added": acta.Added("1", False, True, True),
    "acta._job:Failure": acta.Job({**JOB, "exception": {"kind": "business", "message": "no stock"}}).failure,
    "acta._remainder:Remainder": acta.Remainder("plain/q", {"ready": 1}, "limited", None, [], [], []),
    "acta._schedule:Schedule": acta.Schedule("daily", "0 6 * * *", "UTC", "name", False, [], "1", ["12-25"], "last"),
    "acta._workflow:ChildCounts": acta.ChildCounts(1, 2, 3, 4, 5),
}


@pytest.mark.parametrize("name", VALUES)
def test_a_step_saves_a_value_of_this_package_under_its_released_name(name, monkeypatch):
    saved = step_values.freeze(VALUES[name])
    monkeypatch.setattr(step_values, "registered", {})  # As in another process.
    assert (saved["class"], step_values.thaw(saved)) == (name, VALUES[name])
