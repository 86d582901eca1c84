"""The results of an enqueue in a transaction, which the application needs before the test's ledger has the jobs."""

import json
from typing import Any, NamedTuple

from .._model.errors import ApiError
from .._model.job import Job, Staged
from .._model.json import encode
from .._model.request import Listing
from .._model.wire import queue_path
from .._producing.following import has_finished
from .journal import new_stand_in
from .ledger import TestLedger


class _Holder(NamedTuple):
    """The job that has a deduplication key."""

    id: str
    payload: Any
    has_started: bool = False
    has_finished: bool = False


def predict(ledger: TestLedger, queue: str, jobs: list[dict[str, Any]]) -> list[Staged]:
    """This decides only what the application is told. The ledger finds the duplicates itself, after the commit."""
    holders = _holders(ledger, queue) if any(map(_dedup_key, jobs)) else {}
    results = []
    for job in jobs:
        key, replaces = _dedup_key(job), job.get("onDuplicate") == "replace"
        payload = json.loads(encode(job["payload"]))
        holder = holders.get(key) if key else None
        if holder and not _has_freed_key(holder, job):
            results.append(Staged(holder.id, False, not replaces and payload != holder.payload))
            continue
        job_id = new_stand_in(queue)
        results.append(Staged(job_id, True))
        if key:
            holders[key] = _Holder(job_id, payload)
    return results


def _dedup_key(job: dict[str, Any]) -> str | None:
    key: str | None = job.get("dedupKey") or (job.get("key") if job.get("unique") else None)
    return key


def _has_freed_key(holder: _Holder, job: dict[str, Any]) -> bool:
    if job.get("onDuplicate") == "replace":
        return holder.has_started or holder.has_finished
    return holder.has_finished and job.get("whileLive", False)


def _holders(ledger: TestLedger, queue: str) -> dict[str, _Holder]:
    holders: dict[str, _Holder] = {}
    with ledger.locked() as journal:
        ledger.deliver()
        for job in _oldest_first(ledger, queue):
            if key := job.raw.get("dedupKey"):
                job_id = journal.with_stand_ins(job.id.encode()).decode()
                holders[key] = _Holder(job_id, job.payload, job.attempts > 0, has_finished(job))
        for entry in journal.pending.values():
            if entry.queue == queue:
                for job_id, item in zip(entry.ids, json.loads(entry.items), strict=False):
                    if (key := _dedup_key(item)) and (key not in holders or holders[key].id != job_id):
                        holders[key] = _Holder(job_id, item["payload"])
    return holders


def _oldest_first(ledger: TestLedger, queue: str) -> list[Job]:
    try:
        return list(ledger.http.iterate(Listing(f"{queue_path(queue)}/items", Job)))[::-1]
    except ApiError as error:
        if error.code != "not-found":
            raise
        return []
