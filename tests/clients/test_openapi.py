"""Clients are generated from the OpenAPI description, so it must say what the server does."""

import re
from contextlib import closing

import httpx
import pytest
from jsonschema import Draft202012Validator

from support import TIMEOUT, Server

SPANS = ["90s", "1h30m", "1d 2h 3m 4s 5ms", "007ms", "30m1h", "1s1s", "1m ", " 1m", "1", "m", "1.5s", "-1s", "1M", ""]
NAMES = ["a", "A.b_c-1", "a" * 100, "a" * 101, ".a", "a b", "é", ""]
LABELS = ["a b/ü🙂", "a" * 512, "a" * 513, "a\tb", "a\x7f", "a\x85", ""]


class Api:
    """Checks each response against the description."""

    def __init__(self, url):
        self.http = httpx.Client(base_url=url, timeout=TIMEOUT, trust_env=False)
        self.document = self.http.get("/openapi.json").json()
        self.operations = {
            operation["operationId"]: (method, path, operation)
            for path, methods in self.document["paths"].items()
            for method, operation in methods.items()
        }
        self.values = {"family": "plain", "name": "q", "lane": "a", "limit": "l", "schedule": "s", "key": "k"}
        self.values["attachment"] = "0" * 32

    def faults(self, schema, value):
        validator = Draft202012Validator({**schema, "components": self.document["components"]})
        return [f"{error.json_path}: {error.message}" for error in validator.iter_errors(value)]

    def admits(self, name, body):
        return not self.faults(self.operations[name][2]["requestBody"]["content"]["application/json"]["schema"], body)

    def send(self, name, /, body=None, **values):
        method, path, operation = self.operations[name]
        values = self.values | values
        required = [each for each in operation.get("parameters", []) if each["in"] == "query" and each.get("required")]
        query = {each["name"]: values[each["name"]] for each in required}
        response = self.http.request(method, path.format(**values), params=query, json=body)
        described = operation["responses"].get(str(response.status_code), operation["responses"]["default"])
        media_type = response.headers.get("content-type", "")
        if schema := described.get("content", {}).get(media_type, {}).get("schema"):
            assert self.faults(schema, response.json()) == [], name
        return response

    def ok(self, name, body=None, **values):
        """Also checks that the description requires exactly those of the body's fields that the server does."""
        for field in body or {}:
            rest = {other: value for other, value in body.items() if other != field}
            if not self.admits(name, rest):
                assert self.send(name, rest, **values).status_code == 400, (name, field)
        assert body is None or self.admits(name, body), name
        response = self.send(name, body, **values)
        assert response.is_success, response.text
        return response.content and response.json()


@pytest.fixture
def api(tmp_path):
    with closing(Server(tmp_path)) as server:
        yield Api(server.url)


def test_every_operation_has_its_own_id(api):
    assert len(api.operations) == sum(map(len, api.document["paths"].values()))
    assert all(re.fullmatch("[a-z]+([A-Z][a-z]+)+", name) for name in api.operations)


def test_the_required_fields_are_needed_and_sufficient_and_responses_conform(api):
    # Each body has only fields that the server needs, so the description must refuse it without any one of them.
    def minimal(name, body, **values):
        assert not any(api.admits(name, {key: body[key] for key in body if key != field}) for field in body), name
        return api.ok(name, body, **values)

    first, second = minimal("addItems", {"items": [{"lane": "a", "ref": "a", "timeout": "1h"}, {"after": ["a"]}]})[
        "items"
    ]
    api.values["id"] = first["id"]
    minimal("previewItems", {"items": [{}]})
    minimal("putSchedule", {"schedule": "@daily"})
    api.ok("putLimit", {"concurrency": 5, "rate": "100/m", "burst": 100})
    held = {"robot": "r", "fence": minimal("claimItems", {"robot": "r"})["items"][0]["fence"]}
    minimal("startJob", held)
    minimal("setProgress", {**held, "text": "half"})
    minimal("appendLog", {**held, "text": "line"})
    minimal("saveStep", {**held, "name": "s", "value": None})
    minimal("spawnChildren", {**held, "step": "s", "items": [{}]})
    api.ok("holdLimit", {**held, "duration": "1s"})
    api.ok("resumeLimit")
    minimal("renewLeases", {"robot": "r"})
    worker = {"host": "h", "pid": 1, "version": "1", "concurrency": 1}
    api.ok("renewLeases", {"robot": "r", "worker": worker, "items": [{"id": first["id"], "fence": 1}]})
    minimal("settleItems", {"robot": "r", "settlements": []})

    def read_everything():
        for name, (method, path, _) in api.operations.items():
            if method == "get" and path != "/events":
                for job in (first, second):
                    assert api.send(name, id=job["id"]).status_code in (200, 404), name

    read_everything()
    wait = {"id": first["id"], "fence": 1, "outcome": "wait", "signal": "acta.children"}
    (child,) = api.ok("settleItems", {"robot": "r", "settlements": [wait], "claim": {}})["items"]
    read_everything()
    done = {"id": child["id"], "fence": 1, "outcome": "succeeded", "output": None}
    api.ok("settleItems", {"robot": "r", "settlements": [done], "claim": {}})
    failed = {"id": first["id"], "fence": 2, "outcome": "failed", "kind": "business", "details": None}
    api.ok("settleItems", {"robot": "r", "settlements": [failed]})
    api.ok("actOnJob", action="handle")
    api.ok("pauseLane")
    api.ok("pauseQueue")
    read_everything()
    api.ok("retryWorkflow")
    api.ok("actOnJobs", {"ids": [first["id"]]}, action="cancel")
    api.ok("deleteSchedule")


def test_a_claim_on_several_queues_and_the_job_of_a_failure_conform(api):
    api.ok("reportFailures", {})
    api.ok("addItems", {"items": [{"metadata": {"tenant": "north"}, "cost": 2}]})
    claim = {"robot": "r", "queues": [{"queue": "plain/q.on-failure"}, {"queue": "plain/q"}]}
    (job,) = api.ok("claimFromQueues", claim)["items"]
    failed = {"id": job["id"], "fence": 1, "outcome": "failed", "kind": "business"}
    api.ok("settleItems", {"robot": "r", "settlements": [failed]})
    assert api.ok("claimFromQueues", claim)["items"][0]["failure"]["id"] == job["id"]


@pytest.mark.parametrize(
    ("field", "values"),
    [
        ("lease", SPANS),
        ("timeout", SPANS),
        ("name", NAMES),
        ("ref", NAMES),
        ("lane", LABELS),
        ("key", LABELS),
        ("dedupKey", LABELS),
        ("priority", [0, 100, 101, -1, None]),
        ("maxAttempts", [0, 1, None]),
        ("cost", [0, 1, 1_000_000, 1_000_001, 1.5]),
        ("metadata", [{}, {"a": ""}, {"a": 1}, ["a"]]),
        ("backoff", ["none", "some", {"initial": "1s", "max": "1m"}, {"initial": "1s"}]),
        ("traceparent", [f"00-{'a' * 32}-{'b' * 16}-01", f"00-{'A' * 32}-{'b' * 16}-01", "00"]),
    ],
)
def test_the_patterns_admit_what_the_server_admits(api, field, values):
    for value in values:
        body = {"items": [{field: value}]}
        assert api.admits("addItems", body) == api.send("addItems", body).is_success, value


def test_the_pattern_of_a_rate_admits_what_the_server_admits(api):
    api.ok("addItems", {"items": [{}]})
    for rate in ["100/1m", "5/s", "1/1h30m", "0/s", "5", "5/", "5/x", "/s"]:
        assert api.admits("putLimit", {"rate": rate}) == api.send("putLimit", {"rate": rate}).is_success, rate
