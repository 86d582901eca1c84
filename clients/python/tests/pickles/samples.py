"""A value of each public type that can be pickled.

After a release, run this file with that release's source on the path, to save its pickles as `VERSION.pickle`:

    git archive COMMIT clients/python/src | tar -x -C FOLDER
    PYTHONPATH=FOLDER/clients/python/src python clients/python/tests/pickles/samples.py
"""

import pickle
from datetime import datetime, timezone
from pathlib import Path

import acta
import acta.testing

KEY = "A" * 43 + "="
TIME = datetime(2030, 1, 2, tzinfo=timezone.utc)
ERRORS_WITH_A_MESSAGE = [
    acta.ActaError,
    acta.AttemptTimedOut,
    acta.BadAttachment,
    acta.CallTimedOut,
    acta.Cancelled,
    acta.LeaseLost,
    acta.MissingKey,
    acta.QueueFull,
    acta.StepTimedOut,
    acta.Unavailable,
    acta.Undecryptable,
    acta.UnsavableResult,
]


def values():
    """By the name of their type."""
    exception = {"kind": "business", "message": "no stock"}
    job = acta.Job({"id": "1", "payload": [1], "status": "failed", "attempts": 1, "queue": "q", "exception": exception})
    counts = acta.ChildCounts(1, 2, 3, 4, 5)
    node, edge = acta.GraphNode("1", "plain/q", "ready", "name", "label", counts, False), acta.GraphEdge("1", "2", True)
    samples = [
        *(kind("a message") for kind in ERRORS_WITH_A_MESSAGE),
        acta.ApiError("is too long", 400, "invalid", "key"),
        acta.BusinessException("no stock", "stock", {"item": 7}),
        acta.SystemException("slow down", "429", {"limit": 7}, 30),
        acta.JobFailed(job),
        acta.Added("1", False, True, True),
        acta.Attachment("1", "2", "a.pdf", 3, "digest", 4, TIME),
        acta.Encryption(KEY, readable=["/tenant"]),
        acta.Graph([node], [edge], True),
        acta.Isolation(max_jobs=1, max_memory=2),
        acta.JobResult("1", "failed", "plain/q", "key", [1], [2], job.failure),
        acta.Middleware(),
        acta.Remainder("plain/q", {"ready": 1}, "limited", TIME, ("a limit",), ("jobs/q",), ("paused",)),
        acta.Retried(1, 1, {"2": "it is running"}),
        acta.Schedule("daily", "0 6 * * *", "UTC", "name", False, [TIME], "1", ["12-25"], "last"),
        acta.Spawned(["1", "2"], [1], False, 1),
        acta.Staged("1", True, True),
        *(job, job.failure, counts, node, edge),
    ]
    return {type(sample).__name__: sample for sample in samples}


def definitions():
    """The public classes and functions themselves, which are pickled by name."""
    found = {name: getattr(module, name) for module in (acta, acta.testing) for name in module.__all__}
    return {name: each for name, each in found.items() if getattr(each, "__module__", "").startswith("acta.")}


if __name__ == "__main__":
    groups = {"values": values(), "definitions": definitions()}
    pickles = {group: {name: pickle.dumps(each, 4) for name, each in named.items()} for group, named in groups.items()}
    Path(__file__).with_name(f"{acta.__version__}.pickle").write_bytes(pickle.dumps(pickles, 4))
