import asyncio
import base64
import json
import sys
import traceback
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import timedelta
from typing import Annotated, Any

import httpx
import pytest
from pydantic import AfterValidator, AliasPath, BaseModel, Field, RootModel, SecretBytes, SecretStr, computed_field
from robocorp.log import iter_decoded_log_format_from_stream

import acta
from acta._encryption.keys import parse_keys
from databases import PostgresServer, create_outbox, database, with_asyncpg, with_dbapi
from endings import endings
from support import REPOSITORY, TIMEOUT, run

VECTORS = json.loads((REPOSITORY / "tests/inputs/envelopes.json").read_text(encoding="utf-8"))
KEY, OTHER_KEY = VECTORS["key"], base64.b64encode(b"o" * 32).decode()
MEMBER = "acta.encrypted"
MARKER = "confidential-4711"


def connect(keys=KEY, url=None, kind=acta.Client, **options):
    return kind(url, middleware=[acta.Encryption(keys, **options)])


def worker_of(queue, handler, **options):
    worker = acta.Worker(queue, **options)
    worker.handler(handler)
    return worker


def stored_in(folder):
    return b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file()).decode("latin-1")


@pytest.fixture
def keyed():
    with connect(readable=["/tenant"]) as client:
        yield client


@pytest.fixture
def encrypted(keyed, queue):
    """The same queue as `queue`, which has no key and so shows what is stored."""
    return keyed.queue(queue.name)


@pytest.mark.parametrize("vector", VECTORS["valid"])
def test_valid_vectors(vector):
    cipher, (key,) = acta.Encryption(KEY, readable=vector["readable"])._cipher, parse_keys(KEY)
    text = f"{key.header}.{key.encrypt(vector['plain'].encode(), vector['scope'])}"
    envelope = cipher.encrypt({MEMBER: text}, vector["scope"], is_payload=True)
    assert list(envelope.items()) == list(vector["envelope"].items())
    assert cipher.decrypt(vector["envelope"]) == json.loads(vector["plain"])


@pytest.mark.parametrize(("group", "kind"), [("damaged", acta.Undecryptable), ("missingKey", acta.MissingKey)])
def test_invalid_vectors(encrypted, group, kind):
    for envelope in VECTORS[group]:
        with pytest.raises(kind) as caught:
            encrypted.enqueue(envelope)
        assert caught.type is kind


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        (lambda: acta.Encryption(None), "one or more keys"),
        (lambda: acta.Encryption(" , "), "openssl rand"),
        (lambda: acta.Encryption(f"{KEY}\n{KEY[:-2]}"), "key 2 is not"),
        (lambda: acta.Encryption(KEY, readable="/tenant"), "must be a list"),
        (lambda: acta.Encryption(KEY, readable=[""]), "JSON pointer"),
        (lambda: acta.Encryption(KEY, readable=["tenant"]), "JSON pointer"),
        (lambda: acta.Encryption(KEY, readable=["/acta.encrypted/a"]), "JSON pointer"),
        (lambda: acta.Client(middleware=[acta.Encryption(KEY), acta.Encryption(KEY)]), "more than one"),
        (lambda: acta.Worker(acta.Client().queue("q"), middleware=[acta.Encryption(KEY)]), "client lacks"),
        (lambda: acta.Worker(acta.Client().queue("q")).task(queue=connect().queue("q"))(echo), "client lacks"),
    ],
)
def test_a_mistake_is_explained_without_the_key(mistake, message):
    with pytest.raises((TypeError, ValueError), match=message) as caught:
        mistake()
    shown = traceback.TracebackException.from_exception(caught.value, capture_locals=True).format()
    assert KEY[:20] not in "".join(shown)


def test_no_value_reaches_the_database_files(kit, tmp_path):
    client = connect(url=kit.url, readable=["/tenant"])
    queue = client.queue("plain/shop")
    worker = acta.Worker(queue)
    worker.batch_handler("echo", size=10)(lambda items: [item.payload for item in items])
    worker.handler("after")(lambda item: item.succeed(next(item.dependencies()).output))
    worker.handler("bad")(lambda item: item.fail("no", business=True))
    worker.on_failure("bad")(lambda item: item.payload)

    @worker.handler("flow")
    async def flow(item):
        card = item.step("blocking", lambda: item.payload["card"])
        awaited = await item.step("awaited", lambda: asyncio.sleep(0, card))
        await item.aio.spawn("children", [{"name": "echo", "payload": card}])
        (child,) = [child async for child in (await item.aio.wait_for_children(step="children")).results()]
        await item.aio.sleep(60, step="pause")
        return [card, awaited, child.payload, child.output, await item.aio.wait_signal("go", step="go")]

    first = queue.enqueue({"tenant": "readable-north", "card": MARKER}, name="flow")
    last, _ = queue.enqueue_many([{"name": "after", "after": first}, {"name": "bad", "payload": MARKER}])
    client.signal(first.id, "go", MARKER)
    queue.schedule("daily", "0 0 * * *", {"name": "echo", "payload": [MARKER]})
    with database("sqlite", tmp_path) as url:
        create_outbox(url)
        with with_dbapi(url) as connection:
            queue.enqueue_in(connection, {"staged": MARKER}, name="echo")
        assert MARKER not in stored_in(tmp_path)
        kit.relay(url)
    driver = kit.driver(worker)
    driver.skip(86_400)

    assert driver.finish(last.id).output == client.result(first.id) == [MARKER] * 5
    assert next(client.children(first.id)).output == MARKER
    assert [MARKER] in [job.output for job in queue.find(name="echo")]
    assert kit.assert_enqueued("echo", {"staged": MARKER})[0].output == {"staged": MARKER}
    assert kit.assert_enqueued(queue="plain/shop.on-failure")[0].output == MARKER
    assert "readable-north" in stored_in(kit._folder)
    assert MARKER not in stored_in(kit._folder)


def test_the_async_client_and_a_transaction_in_the_ledger(tmp_path):
    async def add_and_run(url, server):
        async with connect(url=server.url, kind=acta.AsyncClient) as client:
            queue = client.queue("q")
            async with with_asyncpg(url) as connection:
                job = await queue.enqueue_in(connection, MARKER, dedup_key="once")
            duplicate = await queue.enqueue(MARKER, dedup_key="once")
            assert (duplicate.id, duplicate.payload_differs) == (job.id, False)
            await client.signal(job.id, "go", MARKER)
            await queue.schedule("yearly", "0 0 1 1 *", {"payload": MARKER})
            await worker_of(queue, lambda item: item.wait_signal("go", step="go")).run_async(wait=0)
            assert await client.result(job.id, TIMEOUT) == (await client.job(job.id)).payload == MARKER
            return job.id

    with database("postgres", None) as url, closing(PostgresServer(tmp_path, url)) as server:
        job_id = asyncio.run(add_and_run(url, server))
        for path in (f"/jobs/{job_id}", f"/jobs/{job_id}/steps", "/schedules"):
            assert MARKER not in httpx.get(server.url + path, timeout=TIMEOUT).raise_for_status().text


def test_other_middleware_sees_plain_values(client, queue):
    class Count:
        def enqueue(self, _, items):
            items[0]["payload"] += 1

        def handle(self, item):
            item.payload += 1
            return (yield) + 1

    keyed = acta.Client(middleware=[Count(), acta.Encryption(KEY), Count()])
    job = keyed.queue(queue.name).enqueue(0)
    worker_of(keyed.queue(queue.name), lambda item: item.payload).run(wait=0)
    assert keyed.result(job.id, 0) == 6
    assert client.job(job.id).state == "succeeded"
    with pytest.raises(acta.MissingKey, match=VECTORS["keyId"]):
        client.result(job.id, 0)


def test_duplicates_and_repeats_are_recognised(encrypted):
    added = [encrypted.enqueue(payload, dedup_key="once") for payload in (1, 1, 2)]
    assert [(each.created, each.payload_differs) for each in added] == [(True, False), (False, False), (False, True)]
    first, repeat = (encrypted.enqueue_many([{"payload": 3}], idempotency_key="run")[0] for _ in range(2))
    assert first.id == repeat.id


def test_rotation_reads_every_job_and_writes_with_the_first_key(queue, encrypted):
    rotated = connect(f"{OTHER_KEY}, {KEY}").queue(queue.name)
    jobs = [queue.enqueue("plain"), encrypted.enqueue("old"), rotated.enqueue("new"), rotated.enqueue()]
    for item in rotated.items():
        item.succeed(item.payload)
    assert [connect(OTHER_KEY).result(job.id, 0) for job in jobs] == ["plain", "old", "new", None]
    empty = next(queue.find())
    assert (list(empty.payload), empty.output) == ([MEMBER], None)


def test_a_robot_without_the_key_passes_jobs_over(client, queue, encrypted, drain, caplog):
    first, *_ = encrypted.enqueue_many([{"max_attempts": 1}] * 3)
    queue.enqueue()
    drain(queue)
    assert [(job.attempts, job.state == "succeeded") for job in queue.find()] == [(1, True), *[(0, False)] * 3]
    (warning,) = (message for message in caplog.messages if VECTORS["keyId"] in message)
    assert first.id in warning
    assert endings(client, first)[0] == "missing-key"


@pytest.fixture
def slow_settles(kit, clocked, monkeypatch):
    """A function that makes each settle take the given time on the server's clock."""

    def slow_down(**delay):
        def settle(*arguments):
            claimed = original(*arguments)
            driver._move_clock(driver.now + timedelta(**delay))
            return claimed

        driver, original = kit.driver(), acta._worker.queue_worker.QueueWorker.settle
        monkeypatch.setattr(acta._worker.queue_worker.QueueWorker, "settle", settle)

    return slow_down


@pytest.mark.parametrize("robot", ["loop", "worker", "several queues"])
def test_a_run_gets_past_unreadable_jobs_that_keep_returning(slow_settles, queue, plain, encrypted, robot):
    # As in a large backlog, the first job is due again before the last has been passed over.
    slow_settles(seconds=0.04)
    encrypted.enqueue_many([{}] * 40)
    queue.enqueue()
    if robot == "loop":
        for item in queue.items():
            item.succeed()
    else:
        worker_of(queue if robot == "worker" else [plain, queue], print).run(wait=0)
    assert (queue.remainder.states["succeeded"], queue.remainder.unfinished) == (1, 40)
    assert [job.attempts for job in queue.find()] == [1, *[0] * 40]


@pytest.mark.parametrize("robot", ["loop", "worker", "several queues"])
def test_a_run_ends_although_unreadable_jobs_keep_returning(slow_settles, queue, plain, encrypted, robot):
    # Even the longest delay ends before the last job has been passed over.
    slow_settles(hours=6)
    encrypted.enqueue_many([{}] * 500)
    if robot == "loop":
        assert list(queue.items()) == []
    else:
        worker_of(queue if robot == "worker" else [plain, queue], print).run(wait=0)
    assert (queue.remainder.reason, queue.remainder.unfinished) == ("undecryptable", 500)
    assert {job.attempts for job in queue.find()} == {0}


def test_unreadable_jobs_that_keep_returning_do_not_starve_the_next_queue(slow_settles, queue, plain, encrypted):
    slow_settles(hours=6)
    encrypted.enqueue()
    plain.enqueue()
    worker_of([queue, plain], print).run(wait=0)
    assert plain.remainder.unfinished == 0


def test_a_batch_of_several_queues_goes_on_without_the_unreadable(client, queue, plain, encrypted):
    for number, target in enumerate([encrypted, encrypted, queue, encrypted, queue]):
        target.enqueue(number, name="n")
    worker, seen = acta.Worker([plain, queue]), []
    worker.batch_handler("n", size=10)(lambda items: seen.extend(item.payload for item in items))
    worker.run(wait=0)
    assert seen == [2, 4]


@pytest.mark.parametrize("place", ["payload", "step", "signal", "dependency"])
def test_a_job_waits_for_a_worker_with_the_key(kit, place):
    old, new = connect(KEY, kit.url), connect(f"{OTHER_KEY},{KEY}", kit.url)
    writer = {name: new if name == place else old for name in ("payload", "step", "signal", "dependency")}

    async def handle(item):
        with suppress(BaseException):
            step, signal = await asyncio.gather(item.aio.step("s", int), item.aio.wait_signal("go", step="go"))
            return [item.payload, step, signal, next(item.dependencies()).output]

    before = old.queue("before").enqueue()
    for item in writer["dependency"].queue("before").items():
        item.succeed(4)
    job = writer["payload"].queue("q").enqueue(1, after=before, max_attempts=1)
    for item in (new if place == "payload" else writer["step"]).queue("q").items():
        item.step("s", lambda: 2)
        break
    writer["signal"].signal(job.id, "go", 3)

    kit.driver(worker_of(old.queue("q"), handle)).skip(10)
    assert old.job(job.id).attempts == 0
    assert kit.driver(worker_of(new.queue("q"), handle)).finish(job.id).output == [1, 2, 3, 4]


def test_a_tampered_value_fails_its_job(client, queue, encrypted):
    def handle(item):
        seen.append(item.payload)
        with suppress(Exception):
            seen.append(item.wait_signal("go", step="go"))

    job, seen = encrypted.enqueue({"tenant": [1]}), []
    client.signal(job.id, "go", VECTORS["damaged"][0])
    changed = {**client.job(job.id).payload, "tenant": [True]}
    queue.enqueue_many({"payload": payload} for payload in [changed, *VECTORS["damaged"]])
    worker_of(encrypted, handle).run(wait=0)
    assert {(job.status, job.failure.code) for job in encrypted.find()} == {("business-exception", "undecryptable")}
    assert seen == [{"tenant": [1]}]


@pytest.mark.parametrize(
    "save",
    [lambda _, value: value, acta.Item.succeed, lambda item, value: item.step("s", lambda: value)],
    ids=["output", "succeed", "step"],
)
def test_a_value_that_encryption_makes_too_large_is_refused(client, encrypted, save):
    large = "x" * 800_000
    with pytest.raises(ValueError, match="adds a third"):
        encrypted.enqueue(large)
    job = encrypted.enqueue()
    worker_of(encrypted, lambda item: save(item, large)).run(wait=0)
    failure = client.job(job.id).failure
    assert (failure.kind, failure.code) == ("business", "invalid-outcome")
    assert "adds a third" in failure.message


class Login(BaseModel):
    user: str
    password: SecretStr = Field(alias="pass")
    keys: list[SecretBytes] = [SecretBytes(b"key")]


class Moved(BaseModel):
    pin: SecretStr = Field(validation_alias=AliasPath("card", "pin"), exclude=True)

    @computed_field
    def again(self) -> SecretStr:
        return self.pin


@dataclass
class Box:
    content: SecretStr


SECRET = SecretStr(MARKER)
LOGIN = Login(user="ada", **{"pass": MARKER})
MOVED = Moved(card={"pin": MARKER})


def echo(login: Login, other: Any = None) -> Login:
    return acta.current_item().step("login", lambda: login)


def test_secrets_are_accepted_wherever_they_are_encrypted(keyed, encrypted):
    secrets = [SECRET, SecretBytes(b"\xff\xfe"), LOGIN, Box(SECRET)]
    revealed = [MARKER, "__4=", {"user": "ada", "pass": MARKER, "keys": ["key"]}, {"content": MARKER}]

    def handle(item):
        assert item.step("s", lambda: secrets) == secrets
        assert item.payload == item.wait_signal("go", step="go") == revealed
        return secrets

    job = encrypted.enqueue(secrets)
    keyed.signal(job.id, "go", secrets)
    worker_of(encrypted, handle).run(wait=0)
    assert keyed.result(job.id, 0) == revealed


@pytest.mark.parametrize(
    ("value", "pointer"),
    [
        (SECRET, "/other"),
        ({1: [SECRET]}, "/other/1"),
        (Box(SECRET), "/other/content"),
        (RootModel[Login](LOGIN), "/other/pass"),
        (MOVED, "/other/card"),
        (MOVED, "/other/again"),
        (None, "/login"),
        (None, "/login/pass"),
    ],
)
def test_a_readable_secret_is_refused(queue, value, pointer):
    target = connect(readable=[pointer]).queue(queue.name)
    with pytest.raises(ValueError, match=f"{pointer} holds a secret"):
        target.enqueue({"login": LOGIN, "other": value})
    with pytest.raises(ValueError, match=f"{pointer} holds a secret"):
        acta.Worker(target).task(echo).enqueue({"user": "ada", "pass": MARKER}, value)


def test_an_isolated_task(server, client, queue):
    worker = acta.Worker(connect(readable=["/login/user"]).queue(queue.name), isolation=True)
    task = worker.task(echo)
    job = task.enqueue(LOGIN, MARKER)
    worker.run(wait=0)
    assert task.result(job.id, 0) == LOGIN
    assert client.job(job.id).payload["login"] == {"user": "ada"}
    for stored in (str(client.job(job.id).raw), httpx.get(f"{server.url}/jobs/{job.id}/steps", timeout=TIMEOUT).text):
        assert MEMBER in stored
        assert MARKER not in stored


def test_messages_quote_no_value(queue, encrypted, caplog):
    class Reading(BaseModel):
        value: int

    worker = acta.Worker(encrypted)
    worker.handler("step")(lambda item: item.step("s", lambda: Reading.model_construct(value=[MARKER, object()])))

    @worker.task
    def count(words: dict[str, Annotated[str, AfterValidator(int)]]) -> dict[str, int]:
        return {MARKER: MARKER}

    misfit = count.enqueue({})
    encrypted.enqueue_many([{"name": "count", "payload": {"words": {MARKER: MARKER}}}, {"name": "step"}])
    worker.run(wait=0)
    with pytest.raises(ValueError, match="int_parsing") as caught:
        count.result(misfit.id, 0)
    failures = [job.failure for job in queue.find(status="business-exception")]
    assert [failure.code for failure in failures] == ["ActaError", "invalid-payload"]
    assert MARKER not in f"{failures} {caplog.text} {traceback.format_exception(caught.value)}"


ROBOT = """
import os
from robocorp import tasks, workitems

@tasks.task
def work():
    for item in workitems.inputs:
        logged = os.environ["ACTA_ENCRYPTION_KEYS"]
        workitems.outputs.create({"tenant": "north", "card": item.payload})
"""


def test_a_robocorp_robot_reads_its_keys_from_the_environment(keyed, encrypted, plain, tmp_path):
    (tmp_path / "tasks.py").write_text(ROBOT)
    encrypted.enqueue(MARKER)
    run(
        *(sys.executable, "-m", "robocorp.tasks", "run", "tasks.py"),
        cwd=tmp_path,
        RC_WORKITEM_ADAPTER="acta.robocorp.ActaAdapter",
        ACTA_INPUT_QUEUE=encrypted.name,
        ACTA_OUTPUT_QUEUE=plain.name,
        ACTA_ENCRYPTION_KEYS=f"{KEY},{OTHER_KEY}",
        ACTA_ENCRYPTION_READABLE="/region, /tenant",
    )
    (output,) = plain.find()
    assert list(output.payload) == [MEMBER, "tenant"]
    assert keyed.job(output.id).payload["card"] == MARKER
    with (tmp_path / "output/output.robolog").open() as log:
        assert KEY not in str(list(iter_decoded_log_format_from_stream(log)))


def test_a_robocorp_robot_with_readable_fields_needs_keys(plain, tmp_path):
    (tmp_path / "tasks.py").write_text(ROBOT)
    printed = run(
        *(sys.executable, "-m", "robocorp.tasks", "run", "tasks.py"),
        cwd=tmp_path,
        status=1,
        RC_WORKITEM_ADAPTER="acta.robocorp.ActaAdapter",
        ACTA_OUTPUT_QUEUE=plain.name,
        ACTA_ENCRYPTION_READABLE="/tenant",
    )
    assert "one or more keys" in printed


WITHOUT_THE_PACKAGE = """
import sys
sys.modules["cryptography"] = None
import acta

assert not list(acta.Client().queue(sys.argv[1]).items())
try:
    acta.Encryption("")
except ImportError as error:
    print(error)
"""


def test_an_envelope_is_recognised_without_the_package(encrypted):
    encrypted.enqueue()
    assert "install acta-client[encryption]" in run(sys.executable, "-c", WITHOUT_THE_PACKAGE, encrypted.name)
