import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from robocorp.workitems._context import Context

import acta
from support import REPOSITORY, TIMEOUT, eventually, run
from support.clocks import pass_deadline

TASK = [sys.executable, "-m", "robocorp.tasks", "run", "tasks.py", "-t"]


@pytest.fixture(autouse=True)
def robot(tmp_path, monkeypatch):
    shutil.copy(Path(__file__).with_name("robocorp_file_tasks.py"), tmp_path / "tasks.py")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("RC_WORKITEM_ADAPTER", "acta.robocorp.ActaAdapter")


@pytest.fixture
def outputs(client, queue):
    return client.queue(f"{queue.name}-out")


@pytest.fixture
def context(queue, outputs, monkeypatch):
    monkeypatch.setenv("ACTA_INPUT_QUEUE", queue.name)
    monkeypatch.setenv("ACTA_OUTPUT_QUEUE", outputs.name)
    context = Context()
    yield context
    context.adapter._queue_worker.close()


def write(**files):
    for name, text in files.items():
        Path(f"{name}.txt").write_text(text)


def files(client, job):
    return [
        (file.name, file.fence, client.read_attachment(job.id, file).decode()) for file in client.attachments(job.id)
    ]


def test_an_inputs_files_are_immutable_and_added_ones_become_results(context, client, queue):
    job = queue.enqueue(attachments={"a.txt": b"a", "b.csv": b"b", "c.csv": b"c"}, backoff="none")
    write(a="changed", shot1="1", shot2="2")
    with context.reserve_input() as item:
        assert [path.read_text() for path in item.get_files("*.csv", "in")] == ["b", "c"]
        item.add_file("a.txt")
        item.add_files("shot*")
        item.remove_files("*.csv")
        item.save()
        item.remove_file("shot2.txt")
        item.save()
        item.load()
        assert (item.files, item.get_file("a.txt", "copy").read_text()) == (["a.txt", "shot1.txt"], "changed")
        item.fail()
    item.add_file("shot2.txt", "late.txt")
    item.save()
    assert item.get_file("late.txt").read_text() == "2"
    with context.reserve_input() as item:
        assert (item.files, item.get_file("a.txt").read_text()) == (["a.txt", "b.csv", "c.csv"], "a")
    assert files(client, job)[3:] == [("a.txt", 1, "changed"), ("late.txt", 1, "2"), ("shot1.txt", 1, "1")]


def test_an_output_has_the_files_that_it_was_last_saved_with(context, client, queue, outputs, tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    queue.enqueue()
    write(a="a", b="b", x1="", x2="")
    with context.reserve_input() as item:
        output = item.create_output()
        output.add_files("[abx]*.txt")
        output.save()
        write(a="second")
        output.add_file("a.txt")
        output.remove_file("b.txt")
        output.remove_files("x*")
        output.save()
        write(a="unsaved")
        output.load()
        assert output.files == ["a.txt"]
    assert [files(client, job) for job in outputs.find()] == [[("a.txt", None, "second")]]
    assert list(tmp_path.glob("acta-*/*")) == []
    output.add_file("b.txt")
    with pytest.raises(acta.ActaError, match="no longer be changed"):
        output.save()


@pytest.mark.parametrize(("key", "expected"), [("", "abc"), ("invoice", "ab")])
def test_outputs_differ_by_their_files_unless_they_have_a_key(
    context, client, queue, outputs, monkeypatch, key, expected
):
    monkeypatch.setenv("ACTA_OUTPUT_KEY", key)
    queue.enqueue(backoff="none")
    for contents in ("ab", "ca"):
        item = context.reserve_input()
        for content in contents:
            write(page=content)
            output = item.create_output()
            output.payload = {"invoice": 7}
            output.add_file("page.txt")
            output.save()
        item.fail()
    assert sorted(files(client, job)[0][2] for job in outputs.find()) == list(expected)


def test_the_standard_pattern_runs_by_hand(client, queue):
    Path("devdata").mkdir()
    Path("devdata/orders.xlsx").write_text("good bad")
    for _ in range(2):
        run(*TASK, "producer", ACTA_INPUT_DIR="devdata", ACTA_OUTPUT_QUEUE=queue.name, ACTA_RUN_ID="1")
    run(*TASK, "consumer", ACTA_INPUT_QUEUE=queue.name)
    assert [(job.status, files(client, job)) for job in queue.find()] == [
        ("business-exception", [("order.txt", None, "bad"), ("screenshot.png", 1, "bad")]),
        ("successful", [("order.txt", None, "good")]),
    ]


@pytest.mark.full
def test_the_guides_jobdefs_run_under_a_worker(own_server, monkeypatch):
    guide = (REPOSITORY / "docs/guides/robocorp.md").read_text(encoding="utf-8")
    for jobdef in map(json.loads, re.findall(r"```json\n(.*?)```", guide, re.DOTALL)):
        Path(f"{jobdef['name']}.json").write_text(json.dumps(jobdef))
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}")
    monkeypatch.setenv("ACTA_URL", own_server.url)
    monkeypatch.setenv("ACTA_TOKEN", own_server.token("robots", "operator"))
    Path("orders.xlsx").write_text("good damaged")
    client, orchestrator = acta.Client(), own_server.command
    run(*orchestrator, "queues", "set", "--queue", "transactions/orders")
    run(*orchestrator, "run", "consumer.json")  # On an empty queue.
    jobs = ["--queue", "jobs/robots"]
    client.queue("jobs/robots").enqueue(name="producer", attachments="orders.xlsx", max_attempts=2, backoff="none")
    run(*orchestrator, "worker", *jobs, "--jobdefs", "producer.json", "--robots", "1", "--once")
    (job,) = client.queue("jobs/robots").find(name="producer", status="failed")
    assert (job.attempts, job.failure.code, job.failure.message) == (2, "BAD_SHEET", "the sheet is damaged")
    assert files(client, job)[1:] == [("rejected.xlsx", fence, "good damaged") for fence in (1, 2)]
    run(*orchestrator, "run", "consumer.json")
    assert [job.state for job in client.queue("transactions/orders").find()] == ["succeeded"]


@pytest.mark.parametrize(
    "command", [[*TASK, "refusing_producer"], [sys.executable, "-c", "import tasks; tasks.refusing_producer()"]]
)
@pytest.mark.full
def test_a_failed_start_input_fails_the_process(queue, monkeypatch, command):
    monkeypatch.setenv("ACTA_OUTPUT_QUEUE", queue.name)
    done = subprocess.run(command, capture_output=True, text=True, timeout=300)
    assert (done.returncode, "the start input failed: there are no orders" in done.stderr) == (1, True)


@pytest.mark.parametrize("name", ["terminated", "terminated_in_a_block"])
@pytest.mark.parametrize(("signals", "first"), [(1, ("succeeded", 1)), (2, ("ready", 0))])
@pytest.mark.full
def test_a_signal_leaves_no_input_processing(queue, monkeypatch, name, signals, first):
    monkeypatch.setenv("ACTA_INPUT_QUEUE", queue.name)
    queue.enqueue_many([{"payload": signals}, {"payload": 0}])
    done = subprocess.run([*TASK, name], capture_output=True, timeout=300)
    assert (done.returncode == 0) == (signals == 1)
    assert [(job.state, job.attempts) for job in queue.find()] == [("ready", 0), first]


def test_a_signal_ends_a_waiting_consumer(gateway, queue):
    settings = {"ACTA_URL": gateway.url, "ACTA_INPUT_QUEUE": queue.name, "ACTA_WAIT": "600"}
    with subprocess.Popen([*TASK, "consumer"], env=os.environ | settings) as process:
        try:
            eventually(lambda: gateway.seen("claim"))
            process.send_signal(signal.SIGTERM)
            assert process.wait(TIMEOUT) == 0
        finally:
            process.kill()


@pytest.mark.usefixtures("punctual")
def test_an_input_that_has_timed_out_keeps_its_files(context, client, queue):
    job = queue.enqueue(timeout=600, lease=3600, max_attempts=1)
    write(shot="1")
    item = context.reserve_input()
    item.add_file("shot.txt")
    item.save()
    pass_deadline(context.adapter._input.item)
    eventually(lambda: client.job(job.id).state == "failed")
    with pytest.raises(acta.LeaseLost):
        item.fail()
    assert files(client, job) == [("shot.txt", 1, "1")]
