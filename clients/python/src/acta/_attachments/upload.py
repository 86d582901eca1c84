"""Operations that upload files."""

import hashlib
import uuid
from contextlib import ExitStack
from functools import partial
from typing import Any

from .._model.json import encode
from .._model.request import LONG_PATIENCE, Operation, Request
from .._model.wire import bare_names, job_path
from . import file_rules
from .attachment import Attachment
from .source import Source, name_file, open_sources


def upload_inputs(queue_path: str, batch: list[dict[str, Any]], idempotency_key: str | None) -> Operation[None]:
    """Replace the files of each item by the ids of their uploads. All are checked before the first is sent."""
    with_files = {index: item for index, item in enumerate(batch) if "attachments" in item}
    if not with_files:
        return
    with ExitStack() as cleanup:
        sources = yield partial(_open_all, with_files, cleanup)
        encode(batch)
        for index, item in with_files.items():
            # By name, so that a repeat has the same body even if a folder lists its files in another order.
            for source in sorted(sources[index], key=lambda source: source.name):
                request = yield from _request(f"{queue_path}/uploads", source)
                key = hashlib.sha256(encode([idempotency_key or uuid.uuid4().hex, index, source.name])).hexdigest()
                request.headers |= {"Idempotency-Key": key, **bare_names(queue_path)}
                item.setdefault("attachments", []).append((yield request)["id"])


def attach(job_id: str, holder: dict[str, Any], file: Any, attached: set[str]) -> Operation[Attachment]:
    """`attached` has the names, in lower case, of this claim's results so far."""
    with ExitStack() as cleanup:
        source = yield partial(Source, *name_file(file), cleanup)
        file_rules.check_together(attached | {source.name.lower()})
        reply = yield (yield from _request(f"{job_path(job_id)}/attachments", source, **holder))
    attached.add(source.name.lower())
    return Attachment._parse(job_id, reply)


def _open_all(items: dict[int, dict[str, Any]], cleanup: ExitStack) -> dict[int, list[Source]]:
    for index, item in items.items():
        if item.get("onDuplicate") == "replace":
            raise ValueError(f'items[{index}] has attachments, so it cannot have on_duplicate="replace"')
    return {index: open_sources(item.pop("attachments"), cleanup) for index, item in items.items()}


def _request(path: str, source: Source, **params: Any) -> Operation[Request]:
    params = {**params, "name": source.name, "sha256": (yield source.digest)}
    headers = {"Content-Type": "application/octet-stream", "Content-Length": str(source.size)}
    return Request("POST", path, params=params, headers=headers, patience=LONG_PATIENCE, source=source)
