"""Lets a lease or a timeout end when a test is ready for it. A short one would end too soon on a busy machine."""

from datetime import datetime, timedelta
from time import monotonic

import httpx

from .waiting import TIMEOUT, eventually


def move_clock_past(url, time):
    """The server at `url` needs `--test-clock`. It takes back the jobs that are overdue by then."""
    body = {"to": (time + timedelta(seconds=1)).isoformat(timespec="milliseconds")}
    httpx.post(f"{url}/test/clock", json=body, timeout=TIMEOUT, trust_env=False, verify=False).raise_for_status()


def expire_lease(url, client, job):
    """Ends the job's first claim. A last heartbeat may still be on its way, so one move is not always enough."""

    def has_ended():
        raw = client.job(job.id).raw
        if raw["fence"] > 1 or "leaseExpiresAt" not in raw:
            return True
        move_clock_past(url, datetime.fromisoformat(raw["leaseExpiresAt"].replace("Z", "+00:00")))
        return False

    eventually(has_ended)


def reach_timeout(item):
    """Moves a robot's estimate of the server's time to the item's timeout."""
    item._attempt.leased_at = item.timeout_at


def pass_deadline(item):
    """Like `reach_timeout`, and the robot's next heartbeat reports that timeout."""
    reach_timeout(item)
    item._attempt.deadline = monotonic()
