"""What applications ask of the server. `Client` and `AsyncClient` only run these."""

from typing import Any

from .._attachments.upload import upload_inputs
from .._encryption.cipher import Cipher
from .._hooks.tracing import trace_headers
from .._items.new_items import read_added
from .._model.job import Added, Job
from .._model.request import MAX_PATIENCE, PATIENCE, Listing, Operation, Request
from .._model.wire import bare_names, fields, job_path, new_enqueue_key, segment
from .._model.workflow import ChildCounts, Graph, JobResult, LinkStatus, Retried

_ITEMS_PER_SECOND = 1_000


def add(
    path: str, batch: list[dict[str, Any]], idempotency_key: str | None, started: float | None = None
) -> Operation[list[Added]]:
    if not batch:
        return []
    key = segment("key", idempotency_key) if idempotency_key else new_enqueue_key()
    headers = {"Idempotency-Key": key, **trace_headers(), **bare_names(path)}
    yield from upload_inputs(path, batch, idempotency_key)
    patience = PATIENCE + len(batch) / _ITEMS_PER_SECOND
    request = Request("POST", f"{path}/items", {"items": batch}, headers=headers, patience=patience, started=started)
    return read_added(path, (yield request))


def job(cipher: Cipher, job_id: str) -> Operation[Job]:
    return Job(cipher.decrypt_job((yield Request("GET", job_path(job_id)))))


def logs(job_id: str) -> Operation[str]:
    parts, offset = [], 0
    while (page := (yield Request("GET", f"{job_path(job_id)}/logs", params={"offset": offset})))["text"]:
        parts.append(page["text"])
        offset = page["next"]
    return "".join(parts)


def restart(job_id: str, keep_steps: bool | None, from_step: str | None, reason: str | None) -> Operation[list[str]]:
    choice = fields({"keep_steps": keep_steps, "from_step": from_step})
    return list((yield action(job_id, "restart", reason=reason, **choice)).get("repeats", []))


def related(cipher: Cipher, job_id: str, route: str, status: LinkStatus | None) -> Listing[JobResult]:
    path = f"{job_path(job_id)}/{route}"
    return Listing(path, lambda raw: JobResult._parse(cipher.decrypt_job(raw)), {"status": status})


def child_counts(job_id: str) -> Operation[ChildCounts]:
    return ChildCounts._parse((yield Request("GET", f"{job_path(job_id)}/children/counts")))


def graph(job_id: str) -> Operation[Graph]:
    return Graph._parse((yield Request("GET", f"{job_path(job_id)}/graph")))


def retry(job_id: str, reason: str | None) -> Operation[Retried]:
    request = action(job_id, "retry", reason=reason)
    request.patience = MAX_PATIENCE
    return Retried._parse((yield request))


def action(job_id: str, verb: str, **body: Any) -> Request:
    # Without an idempotency key, a retry could apply the action twice.
    return Request("POST", f"{job_path(job_id)}/{verb}", body, is_repeatable=False)
