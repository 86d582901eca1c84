"""The connection to a server, and operations on single jobs."""

import os
import time
from collections.abc import Iterator
from typing import Any

from typing_extensions import Self

from ._batch import BATCH_TIMEOUT
from ._errors import JobFailed
from ._http import Http
from ._job import Job
from ._queue import Queue
from ._trust import Verify
from ._wire import FOREVER, Duration, job_path, seconds, segment
from ._workflow import ChildCounts, Graph, JobResult, LinkStatus, Retried, read_results


class Client:
    """A connection to `orchestrator serve`, which threads and forked children may share.

    `url` and `token` default to ACTA_URL and ACTA_TOKEN. Network errors are retried for `retry_for`.
    `verify` may name a CA file, which each new connection reads again.
    """

    def __init__(
        self,
        url: str | None = None,
        token: str | None = None,
        *,
        retry_for: Duration = 60,
        verify: Verify = True,
    ) -> None:
        url = url or os.environ.get("ACTA_URL") or "http://127.0.0.1:7878"
        self._http = Http(url, token or os.environ.get("ACTA_TOKEN"), seconds("retry_for", retry_for), verify)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._http.close()

    def queue(self, name: str) -> Queue:
        """Refer to `jobs/NAME` (or `queues/NAME`), `transactions/NAME` or `plain/NAME`.

        A bare name is a transaction queue.
        """
        return Queue(self._http, name)

    def job(self, job_id: str) -> Job:
        """Read a job."""
        return Job(self._http.request("GET", job_path(job_id)))

    def result(self, job_id: str, timeout: Duration = FOREVER) -> Any:
        """Wait for a job and return its output. Raises JobFailed or TimeoutError."""
        deadline, pause = time.monotonic() + seconds("timeout", timeout), 0.01
        while True:
            job = Job(self._http.request("GET", job_path(job_id), retry_while=lambda: time.monotonic() < deadline))
            if job.state == "succeeded":
                return job.output
            if job.state in ("failed", "cancelled"):
                raise JobFailed(job)
            remaining = deadline - time.monotonic()
            if remaining <= 0:
                raise TimeoutError(f"{job_id} is still {job.status}")
            time.sleep(min(pause, remaining))
            pause = min(pause * 1.5, 1.0)

    def logs(self, job_id: str) -> str:
        """Read a job's whole log."""
        parts, offset = [], 0
        while (page := self._http.request("GET", f"{job_path(job_id)}/logs", params={"offset": offset}))["text"]:
            parts.append(page["text"])
            offset = page["next"]
        return "".join(parts)

    def cancel(self, job_id: str, *, force: bool = False, reason: str | None = None) -> None:
        """Cancel a job. A running one is asked to stop, or with `force` is taken from its robot."""
        self._act(job_id, "cancel", force=force, reason=reason)

    def restart(self, job_id: str, *, keep_steps: bool = False, reason: str | None = None) -> None:
        """Run a failed or cancelled job again. With `keep_steps`, it resumes at the step that failed."""
        self._act(job_id, "restart", reason=reason, **({"keepSteps": True} if keep_steps else {}))

    def signal(self, job_id: str, name: str, payload: Any = None, *, idempotency_key: str | None = None) -> None:
        """Send a signal for `Item.wait_signal`. A job gets one for each `idempotency_key`, so those are retried."""
        if idempotency_key is None:
            self._act(job_id, "signal", name=name, payload=payload)
        else:
            headers = {"Idempotency-Key": segment("key", idempotency_key)}
            self._http.request(
                "POST", f"{job_path(job_id)}/signal", {"name": name, "payload": payload}, headers=headers
            )

    def children(self, job_id: str, status: LinkStatus | None = None) -> Iterator[JobResult]:
        """List the children that a job awaits, in the order in which it spawned them."""
        return self._related(f"{job_path(job_id)}/children", status)

    def child_counts(self, job_id: str) -> ChildCounts:
        """Count those children by status."""
        return ChildCounts._parse(self._http.request("GET", f"{job_path(job_id)}/children/counts"))

    def dependencies(self, job_id: str, status: LinkStatus | None = None) -> Iterator[JobResult]:
        """List the jobs that a job runs after, in the order of its `after`."""
        return self._related(f"{job_path(job_id)}/dependencies", status)

    def graph(self, job_id: str) -> Graph:
        """Read the workflow around a job."""
        return Graph._parse(self._http.request("GET", f"{job_path(job_id)}/graph"))

    def retry(self, job_id: str, *, reason: str | None = None) -> Retried:
        """Restart the failed jobs of a job's workflow, and those that they cancelled. They keep their steps."""
        # A repeat could restart a job that has failed again, so that is left to the caller.
        path, body = f"{job_path(job_id)}/retry", {"reason": reason}
        return Retried._parse(self._http.request("POST", path, body, timeout=BATCH_TIMEOUT, retry_while=lambda: False))

    def _related(self, path: str, status: LinkStatus | None) -> Iterator[JobResult]:
        return read_results(lambda params: self._http.request("GET", path, params=params), status=status)

    def _act(self, job_id: str, action: str, **body: Any) -> None:
        # Without an idempotency key, a retry could apply the action twice.
        self._http.request("POST", f"{job_path(job_id)}/{action}", body, retry_while=lambda: False)
