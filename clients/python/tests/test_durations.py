from datetime import timedelta

import pytest

import acta
import robots
from acta._model.wire import parse_time
from deploys import DAY, HOUR


@pytest.mark.parametrize(
    ("text", "stored"), [("2007ms", "2007ms"), ("1m30s", "90s"), ("1h 30m", "90m"), ("1d2h3m4s5ms", "93784005ms")]
)
def test_text_is_exact(client, queue, text, stored):
    assert client.job(queue.enqueue(timeout=text).id).raw["timeout"] == stored


@pytest.mark.parametrize("text", ["", "10", "m", "1.5s", "-1s", "1M", "30m1h", "1s1s", " 1m", "1m\n", "\u0661s"])
def test_other_text_is_refused(queue, text):
    with pytest.raises(ValueError, match=r'timeout must be .* text such as "90s"'):
        queue.enqueue(timeout=text)


def test_options_take_text(queue):
    with acta.Client(retry_for="1m", timeout="1m 30s") as client:
        queue = client.queue(queue.name)
        job = client.job(queue.enqueue(run_at="1h", lease="10m", backoff="5s").id)
        assert round((parse_time(job.raw["runAt"]) - parse_time(job.raw["createdAt"])) / HOUR) == 1
        assert (job.raw["lease"], [found.id for found in queue.find(since="1d")]) == ("10m", [job.id])
        assert list(queue.items(wait="1ms", lease="1m")) == []
        with pytest.raises(TimeoutError):
            client.result(job.id, timeout="0s")


def test_waits_take_text(app):
    def handler(item):
        item.sleep("2h", step="pause")
        with pytest.raises(TimeoutError):
            item.wait_signal("never", "1d", step="never")
        return app.hours(item)

    app.start(handler)
    app.driver.skip("1h")
    assert (app.hours(), app.finish()) == (1, 26)


@pytest.mark.parametrize(("after", "hours"), [(DAY, 24), (-DAY, 0)])
def test_a_sleep_lasts_until_a_time(app, after, hours):
    def handler(item):
        item.sleep(app.began + after, step="nap")
        return app.hours(item)

    app.start(handler)
    assert app.finish() == hours
    assert abs(parse_time(app.steps["acta.wait:sleep:1:nap"]) - (app.began + after)) < timedelta(milliseconds=1)


def test_a_robocorp_robot_takes_its_wait_as_text(queue, monkeypatch):
    monkeypatch.setenv("ACTA_WAIT", "1ms")
    queue.enqueue()
    robots.robocorp(monkeypatch, queue)
    assert [job.state for job in queue.find()] == ["succeeded"]
