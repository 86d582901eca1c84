"""A test's assertion about the jobs in a ledger."""

from contextlib import suppress
from typing import Any

from .._clients.client import Client
from .._encryption.secrets import reveal
from .._model.job import Job
from .._model.json import UNENCODABLE, snapshot
from .._model.request import Listing
from .ledger import TestLedger

_MAX_LISTED = 50


def check(
    client: Client, ledger: TestLedger, name: str | None, payload: Any, queue: str | None, count: int
) -> list[Job]:
    """A `payload` of `...` matches any."""
    __tracebackhide__ = True
    if not isinstance(name, str | None):
        raise TypeError(f"expected a task or a job name, not {name!r}")
    queue = queue and client.queue(queue).name
    with suppress(*UNENCODABLE):  # One that holds a matcher, such as `mock.ANY`, is compared as it is.
        payload = snapshot(reveal(payload))
    jobs = list(client._http.iterate(Listing("/jobs", lambda raw: Job(client._cipher.decrypt_job(raw)))))[::-1]
    matches = [
        job
        for job in jobs
        if name in (None, job.name) and queue in (None, job.queue) and (payload is ... or payload == job.payload)
    ]
    if len(matches) == count:
        return matches
    wanted = f"{count} {'job' if count == 1 else 'jobs'}"
    wanted += f" named {name!r}" if name else ""
    wanted += f" in {queue}" if queue else ""
    wanted += "" if payload is ... else f" with the payload {payload!r}"
    summary = f"expected {wanted}, but found {len(matches)}. {_describe(jobs)}"
    raise AssertionError("\n".join([summary, *ledger.describe_pending()]))


def _describe(jobs: list[Job]) -> str:
    if not jobs:
        return "Nothing was enqueued. A row that your own SQL has inserted into an outbox needs relay()."
    lines = [f"{job.queue} {job.name or '(no name)'} {job.payload!r}: {job.state}" for job in jobs[:_MAX_LISTED]]
    if len(jobs) > _MAX_LISTED:
        lines.append(f"and {len(jobs) - _MAX_LISTED} more")
    return "\n  ".join(["Enqueued:", *lines])
