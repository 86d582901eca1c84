"""Other people's tools accept the OpenAPI description, and a client that they generate from it works."""

import json
import re
from contextlib import closing
from pathlib import Path

import httpx
import pytest

from support import Server, run, tool

PROGRAM = """
import sys

from generated import Client, models
from generated.api.adding_items import add_items
from generated.api.queues_and_lanes import get_queue, list_queues, patch_queue, put_queue

client = Client(sys.argv[1], httpx_args={"trust_env": False})


def call(operation, family, **arguments):
    return operation.sync(family("plain"), "q", client=client, **arguments)


call(put_queue, models.PutQueueFamily, body=models.QueueConfig(unique_keys=True, on_failure=["*"]))
call(patch_queue, models.PatchQueueFamily, body=models.QueueConfig(max_attempts=7))
settings = call(get_queue, models.GetQueueFamily).settings
assert (settings.max_attempts, settings.unique_keys, settings.on_failure) == (7, True, ["*"]), settings
added = call(add_items, models.AddItemsFamily, body=models.NewItems([models.NewItem(key="a")] * 2))
assert [item.created for item in added.items] == [True, False], added
assert [queue.path for queue in list_queues.sync(client=client).items] == ["plain/q"]
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with closing(Server(tmp_path_factory.mktemp("ledger"))) as server:
        yield server


@pytest.fixture(scope="module")
def document(server, tmp_path_factory):
    path = tmp_path_factory.mktemp("description") / "openapi.json"
    path.write_bytes(httpx.get(f"{server.url}/openapi.json", trust_env=False).content)
    return path


def test_the_description_is_valid(document):
    assert "OK" in run("openapi-spec-validator", "--validation-errors=all", document)


def test_a_generated_client_has_every_operation_and_changes_only_what_it_names(server, document):
    folder = document.parent
    # It has no code for these types of file, and sends any file as application/octet-stream.
    files = re.findall(r"text/csv|application/x-ndjson|application/vnd[\w.-]+", document.read_text())
    settings = {"post_hooks": [], "content_type_overrides": dict.fromkeys(files, "application/octet-stream")}
    (folder / "settings.json").write_text(json.dumps(settings))
    options = ["--meta=none", "--fail-on-warning", "--config=settings.json", "--output-path=generated"]
    run("openapi-python-client", "generate", f"--path={document}", *options, cwd=folder)
    # In the generator's environment, which has the packages that its code needs.
    python = Path(tool("openapi-python-client")).resolve().with_name("python")
    run(python, "-c", PROGRAM, server.url, cwd=folder)
