import signal

import pytest

import acta
from support import TIMEOUT, eventually


def test_business_failures_are_final_and_system_failures_are_retried(client, queue):
    ids = [queue.enqueue(kind, backoff="none").id for kind in ("business", "system")]
    for item in queue.items():
        with item:
            if item.payload == "business":
                raise acta.BusinessException("closed", "ACCOUNT", {"account": 7})
            raise OSError("bad name \udcff")
    business, system = map(client.job, ids)
    assert (business.attempts, business.failure) == (1, acta.Failure("business", "closed", "ACCOUNT", {"account": 7}))
    assert (system.attempts, system.status, system.failure.code) == (3, "system-exception", "OSError")
    assert "test_loop.py" in system.failure.details["traceback"]


def test_a_retry_reuses_steps_and_extends_the_log(client, queue):
    job, seen = queue.enqueue(backoff="none"), []
    for item in queue.items():
        with item:
            item.output = item.step("first", lambda item=item: item.attempts)
            item.log(f"attempt {item.attempts} ü")
            item.progress("€" * 2000)
            seen.append(client.job(job.id))
            if item.attempts == 1:
                raise OSError
    assert client.result(job.id, timeout=0) == 1
    assert client.logs(job.id) == "attempt 1 ü\nattempt 2 ü\n"
    assert (seen[0].state, seen[0].raw["progress"]) == ("running", "€" * 1365)


def test_durable_waits_use_no_attempts(client, queue):
    job = queue.enqueue(max_attempts=1)
    client.signal(job.id, "approved", {"limit": 5})
    for item in queue.items(wait=TIMEOUT):
        with item:
            item.sleep(0.1, step="pause")
            item.output = item.wait_signal("approved", step="approved")
            with pytest.raises(TimeoutError):
                item.wait_signal("revoked", timeout=0.05, step="revoked")
            break
    assert client.result(job.id, timeout=0) == {"limit": 5}


def test_break_releases_the_rest_of_the_wave(queue):
    queue.enqueue_many([{}] * 3)
    for item in queue.items(wave=3):
        with item:
            break
    jobs = [(job.state, job.attempts, job.raw["fence"]) for job in queue.find()]
    assert jobs == [("ready", 0, 1), ("ready", 0, 1), ("succeeded", 1, 1)]


def test_an_item_lost_before_its_turn_is_skipped(client, queue):
    first, second = queue.enqueue_many([{}] * 2)
    for item in queue.items(wave=2):
        assert item.id == first.id
        client.cancel(second.id, force=True)
        item.succeed()
    assert [job.state for job in queue.find()] == ["cancelled", "succeeded"]


def test_misuse_is_reported_and_loses_nothing(client, queue):
    job = queue.enqueue()
    with pytest.raises(acta.ActaError, match="with item"):
        list(queue.items())
    with pytest.raises(acta.ActaError, match="inside the loop"), next(queue.items()):
        pass
    assert client.job(job.id).state == "ready"


@pytest.mark.usefixtures("frequent_heartbeats")
def test_a_cancel_request_stops_the_item(client, queue):
    job = queue.enqueue()
    for item in queue.items():
        client.cancel(job.id)
        eventually(lambda item=item: item.cancel_requested or item.lost)
        with item:
            item.progress("still working")
    assert client.job(job.id).state == "cancelled"


@pytest.mark.parametrize(("signals", "error", "state"), [(1, SystemExit, "succeeded"), (2, KeyboardInterrupt, "ready")])
def test_signals_end_the_loop(queue, signals, error, state):
    queue.enqueue_many([{}] * 2)
    with pytest.raises(error):
        for item in queue.items(wave=2, wait=acta.FOREVER):
            with item:
                for _ in range(signals):
                    signal.raise_signal(signal.SIGTERM)
    assert [job.state for job in queue.find()] == ["ready", state]
    assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
