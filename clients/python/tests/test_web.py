"""A job's stream in the responses of Django. tests/frameworks has FastAPI."""

import asyncio
import json

import pytest
from django.test import AsyncRequestFactory, RequestFactory

import acta
from acta.web import django_stream, django_stream_async
from databases import with_django


@pytest.fixture(autouse=True)
def django(tmp_path):
    with with_django(f"sqlite:{tmp_path}/web.db"):
        yield


@pytest.fixture
def item(plain):
    plain.enqueue()
    for item in plain.items():
        item.emit("two\nlines")
        item.progress("half")
        yield item


def messages(piece):
    pairs = [message.split("\n") for message in piece.decode().split("\n\n") if message.startswith("id: ")]
    events = [json.loads(data.removeprefix("data: ")) for _, data in pairs]
    assert [f"id: {event['cursor']}" for event in events] == [line for line, _ in pairs]
    return events


def test_a_view_streams_live_and_resumes_after_the_last_event_id(client, item):
    def view(job_id=item.id, last=""):
        return django_stream(client, job_id, RequestFactory().get("/", headers={"Last-Event-ID": last}))

    response = view()
    first, *_ = messages(next(response.streaming_content))
    assert (response["Content-Type"], first["value"]) == ("text/event-stream", "two\nlines")
    item.succeed(7)
    (end,) = messages(b"".join(response.streaming_content))
    assert [event["type"] for event in messages(b"".join(view(last=first["cursor"])))] == ["progress", "end"]
    refused = [view(last=end["cursor"]), view(last="7"), view("unknown"), view("no such key")]
    assert (end["output"], [each.status_code for each in refused]) == (7, [204, 400, 404, 404])


def test_under_asgi_both_kinds_of_view_stream_live(client, item):
    async def first_values():
        request = AsyncRequestFactory().get("/")
        responses = [django_stream(client, item.id, request), await django_stream_async(client, item.id, request)]
        return [messages(await anext(response.streaming_content))[0]["value"] for response in responses]

    assert asyncio.run(first_values()) == ["two\nlines"] * 2
    item.succeed()


def test_an_outage_ends_the_response_so_that_the_browser_reconnects(proxy, item, caplog):
    proxy.blocked.add("stream")
    with acta.Client(proxy.url, retry_for=0) as client:
        response = django_stream(client, item.id, RequestFactory().get("/"))
        assert (response.status_code, messages(b"".join(response))) == (200, [])
    assert "has to reconnect" in caplog.text
    item.succeed()
