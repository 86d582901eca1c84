import asyncio
import dataclasses
import hashlib
import io
import os
import sqlite3
import tracemalloc

import pytest

import acta
from support import TIMEOUT, eventually
from support.clocks import pass_deadline

BINARY_DATA = bytes(range(256)) * 5000


class Pipe:
    """A stream that cannot seek."""

    def __init__(self, content):
        self.read = io.BytesIO(content).read


def contents(client, job_id):
    return [(file.name, file.fence, client.read_attachment(job_id, file)) for file in client.attachments(job_id)]


def uploads(gateway):
    return [exchange for exchange in gateway.exchanges if exchange.operation.startswith("uploads?")]


def test_every_kind_of_input_reaches_the_robot(queue, tmp_path):
    path, opened = tmp_path / "März (1) & 100%.pdf", io.BytesIO(b"skipped, opened")
    path.write_bytes(BINARY_DATA)
    opened.seek(9)
    expected = {path.name: BINARY_DATA, "copy": BINARY_DATA, "empty": b"", "opened": b"opened", "pipe": BINARY_DATA}
    queue.enqueue(
        attachments=[str(path), ("copy", path), ("empty", b""), ("opened", opened), ("pipe", Pipe(BINARY_DATA))]
    )
    for item in queue.items():
        stream = io.BytesIO()
        item.download_to("PIPE", stream)
        assert {file.name: file.read_bytes() for file in item.download(tmp_path / "in/new")} == expected
        assert (stream.getvalue(), item.read_attachment("opened")) == (BINARY_DATA, b"opened")
        assert {file.sha256 for file in item.attachments()} == {
            hashlib.sha256(c).hexdigest() for c in expected.values()
        }
        with pytest.raises(FileNotFoundError, match="no input 'absent'"):
            item.read_attachment("absent")
        item.succeed()
    assert (sorted(os.listdir(tmp_path / "in/new")), opened.tell()) == (sorted(expected), 9)


def test_each_failure_keeps_its_screenshot_and_a_retry_sees_the_input(client, queue, tmp_path):
    job, shot = queue.enqueue(attachments={"page": b"input"}, max_attempts=2, backoff="none"), tmp_path / "shot.png"
    for item in queue.items():
        with item:
            try:
                raise OSError(item.read_attachment("page").decode())
            except OSError:
                shot.write_bytes(b"shot %d" % item.fence)
                item.attach(b"replaced", "page")
                item.attach(str(shot), "page")
                raise
    assert item.attach(shot).name == "shot.png"
    assert client.job(job.id).failure.message == "OSError: input"
    expected = [("page", None, b"input"), ("page", 1, b"shot 1"), ("page", 2, b"shot 2"), ("shot.png", 2, b"shot 2")]
    assert contents(client, job.id) == expected
    assert [path.read_bytes() for path in client.download(job.id, tmp_path / "out")] == [b"shot 2"] * 2


@pytest.mark.usefixtures("frequent_heartbeats")
def test_a_cancelled_async_task_attaches_a_result(client, queue, tmp_path):
    worker, started = acta.Worker(queue), asyncio.Event()

    @worker.task
    async def scan():
        item, stream = acta.current_item().aio, io.BytesIO()
        await item.download_to((await item.attachments())[0], stream)
        seen = [(await item.download(tmp_path))[0].read_bytes(), await item.read_attachment("a"), stream.getvalue()]
        try:
            started.set()
            await asyncio.sleep(TIMEOUT)
        except asyncio.CancelledError:
            await item.attach(b"".join(seen), "seen")
            raise

    async def main():
        async with acta.AsyncClient() as own, worker.running():
            job, stream = await scan.using(attachments={"a": Pipe(b"1")}).enqueue_async(), io.BytesIO()
            await started.wait()
            await own.cancel(job.id)
            with pytest.raises(acta.JobFailed):
                await own.result(job.id, TIMEOUT)
            await own.download_to(job.id, (await own.attachments(job.id))[1], stream)
            (path,) = await own.download(job.id, tmp_path, "seen")
            return [stream.getvalue(), path.read_bytes(), await own.read_attachment(job.id, "seen")]

    assert asyncio.run(main()) == [b"111"] * 3


def test_a_task_keeps_its_files_for_each_job(client, queue, tmp_path):
    (tmp_path / "a").write_bytes(b"1")
    task = acta.Worker(queue).task(name="scan")(lambda: None).using(attachments=tmp_path.glob("*"))
    assert [contents(client, task.enqueue().id) for _ in range(2)] == [[("a", None, b"1")]] * 2


def test_a_stale_robot_cannot_attach(queue):
    queue.enqueue(backoff="none")
    items = []
    for item in queue.items():
        items.append(item)
        item.fail("again") if item.fence == 1 else item.succeed()
    with pytest.raises(acta.LeaseLost):
        items[0].attach(BINARY_DATA * 30, "late")


def test_a_spawn_uploads_its_files_once(client, queue, gateway, gated):
    other = f"plain/{queue.name[-8:]}"
    queue.enqueue(name="parent", backoff="none")
    for item in gated.items(names=["parent"]):
        with item:
            own = item.spawn("own", [{"name": "child", "attachments": {"a": b"own"}}], detached=True)
            far = item.spawn("far", [{"attachments": {"a": b"far"}}], queue=other, detached=True)
            assert item.attempts == 2
    assert [client.read_attachment(spawned.ids[0], "a") for spawned in (own, far)] == [b"own", b"far"]
    assert len(uploads(gateway)) == 2


def test_a_call_with_a_key_can_be_repeated(queue):
    files = [("a", io.BytesIO(b"1")), ("b", b"2")]
    ids = [
        [added.id for added in queue.enqueue_many([{"attachments": order}] * 2, idempotency_key="k")]
        for order in (files, files[::-1])
    ]
    assert ids[0] == ids[1] == [job.id for job in queue.find()][::-1]
    with pytest.raises(acta.ApiError, match="different file"):
        queue.enqueue_many([{"attachments": {"a": b"other"}}], idempotency_key="k")


BAD_NAMES = ["", "..", "../a", "a\\b", "C:a", "a\n", "a.", "a ", "nul", "Aux.txt", "lpt1 .x", "a\u202eb", "é" * 128]


def test_a_bad_file_is_refused_before_anything_is_sent(gateway, gated, tmp_path):
    with (tmp_path / "huge").open("wb") as huge:
        huge.truncate((100 << 20) + 1)

    class Endless:
        read = bytes

    mistakes = [({name: b""}, ValueError, "invalid file name") for name in BAD_NAMES] + [
        (tmp_path / "huge", ValueError, "larger than 100 MiB"),
        ({"endless": Endless()}, ValueError, "larger than 100 MiB"),
        ({str(number): b"" for number in range(101)}, ValueError, "at most 100"),
        ({"a": b"", "A": b""}, ValueError, "two files"),
        (tmp_path, ValueError, "not a regular file"),
        (tmp_path / "absent", FileNotFoundError, "absent"),
        ({"a": "text"}, TypeError, "must be bytes"),
        ({"a": io.StringIO()}, TypeError, "binary mode"),
        ([b"content"], TypeError, "needs a name"),
        (b"content", TypeError, "must be paths"),
    ]
    good = {"attachments": {"good": b"1"}}
    for files, kind, message in mistakes:
        with pytest.raises(kind, match=message):
            gated.enqueue_many([good, {"attachments": files}])
    with pytest.raises(ValueError, match="on_duplicate"):
        gated.enqueue(key="k", on_duplicate="replace", **good)
    with pytest.raises(TypeError, match="no JSON form"):
        gated.enqueue(object(), **good)
    with pytest.raises(TypeError, match="cannot have 'attachments'"):
        gated.schedule("s", "@daily", good)
    with pytest.raises(ValueError, match="a transaction cannot add"):
        gated.enqueue_in(sqlite3.connect(":memory:"), **good)
    assert gateway.exchanges == []
    gated.enqueue(attachments=dict.fromkeys([".env", "console.log", "COM10", "a..b", "x" * 255], b""))


def test_a_result_too_many_is_refused(queue):
    queue.enqueue()
    for item in queue.items():
        for name in (*range(100), 0):
            item.attach(b"", str(name))
        with pytest.raises(ValueError, match="at most 100"):
            item.attach(b"", "more")
        item.succeed()


@pytest.mark.parametrize("name", ["../escaped", "/escaped", "..", "a\\b"])
def test_a_name_from_the_server_is_never_a_path(client, queue, tmp_path, name):
    job = queue.enqueue(attachments={"a": b"1"})
    with pytest.raises(acta.BadAttachment, match="cannot be saved"):
        client.download(job.id, tmp_path / "in", dataclasses.replace(client.attachments(job.id)[0], name=name))
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize("size", [10, 600_000, 3_000_000])
def test_a_damaged_file_is_not_retried_for_ever_and_replaces_nothing(own_server, tmp_path, size):
    queue = acta.Client(own_server.url).queue("q")
    queue.enqueue(attachments={"a": b"x" * size})
    (ledger,) = [path for path in (tmp_path / "ledger").rglob("*") if path.suffix in (".db", ".sqlite", ".sqlite3")]
    with sqlite3.connect(ledger, timeout=TIMEOUT) as database:
        database.execute("UPDATE acta_attachment_chunks SET bytes = zeroblob(length(bytes)) WHERE nth = 0")
    database.close()
    (folder := tmp_path / "in").mkdir()
    (folder / "a").write_bytes(b"old")
    for item in queue.items():
        with pytest.raises(acta.BadAttachment):
            item.download(folder)
        item.succeed()
    assert [(path.name, path.read_bytes()) for path in folder.iterdir()] == [("a", b"old")]


@pytest.mark.parametrize("kind", [acta.Client, acta.AsyncClient])
@pytest.mark.full
def test_a_large_file_needs_little_memory(queue, tmp_path, kind):
    def finish(call):
        return asyncio.run(call) if kind is acta.AsyncClient else call

    with (tmp_path / "large").open("wb") as large:
        large.truncate(40 << 20)
    own = kind()
    tracemalloc.start()
    try:
        job = finish(own.queue(queue.name).enqueue(attachments=tmp_path / "large"))
        (path,) = finish(own.download(job.id, tmp_path / "in"))
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert (path.stat().st_size, peak < 10 << 20) == (40 << 20, True)


@pytest.mark.usefixtures("punctual")
def test_an_upload_is_repeated_after_its_job_has_timed_out(client, queue, gateway, gated):
    job = queue.enqueue(timeout=600, lease=3600, max_attempts=2, backoff="none")
    for item in gated.items():
        pass_deadline(item)
        eventually(lambda: client.job(job.id).state == "ready")
        for again in queue.items(robot="other"):
            again.succeed()
        gateway.on_sent = gateway.once_after(len(BINARY_DATA) // 2)
        item.attach(BINARY_DATA, "late")
    assert (contents(client, job.id) == [("late", 1, BINARY_DATA)], gateway.interruptions) == (True, 1)


def test_a_step_saves_an_attachment_under_the_class_name_of_earlier_releases(app):
    app.start(lambda item: item.step("report", lambda: item.attach(b"total", "report.txt")).name)
    assert (app.job.output, app.steps["report"]["class"]) == ("report.txt", "acta._attachment:Attachment")
