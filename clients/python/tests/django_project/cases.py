"""The backend's tests, which test_django.py runs in a copy of this project."""

import asyncio
import json
import subprocess
import sys
from contextlib import closing, nullcontext, suppress
from datetime import timedelta
from pathlib import Path
from urllib.parse import urlsplit

import django
import pytest
from django.conf import settings
from django.core.management import CommandError, call_command
from django.db import connection, connections, transaction
from django.test import override_settings
from django.utils import timezone

import acta.django
import acta.testing
from acta._testing import interception
from acta._worker.queue_worker import QueueWorker
from acta.django._framework import TaskResultDoesNotExist, signals
from chores import tasks
from databases import create_outbox, database
from endings import endings
from support import TIMEOUT, eventually

django.setup()
pytestmark = pytest.mark.usefixtures("acta_server")


def configured(**options):
    return override_settings(TASKS={"default": {**settings.TASKS["default"], "OPTIONS": options}})


def with_any_queue(**options):
    return override_settings(TASKS={"default": {"BACKEND": "acta.django.Backend", "QUEUES": [], "OPTIONS": options}})


def work(*arguments):
    tasks.calls.clear()
    call_command("acta_worker", "--until-idle", *arguments)
    return tasks.calls


def fresh(result):
    result.refresh()
    return result


@pytest.mark.parametrize(
    ("options", "is_plain"), [({}, False), ({"MIDDLEWARE": []}, False), ({"CLIENT": {"encrypt": False}}, True)]
)
def test_keys_in_the_environment_encrypt(options, is_plain, monkeypatch):
    monkeypatch.setenv("ACTA_ENCRYPTION_KEYS", "A" * 43 + "=")
    with configured(**options):
        result = tasks.echo.enqueue("confidential")
        assert (work(), fresh(result).return_value) == (["confidential"], [["confidential"], {}])
    (job,) = acta.Client(encrypt=False).queue("plain/default").find()
    assert ("confidential" in str(job.raw)) == is_plain


def test_invalid_keys_in_the_environment_fail_the_check(monkeypatch):
    monkeypatch.setenv("ACTA_ENCRYPTION_KEYS", "a key")
    with configured():
        (error,) = tasks.echo.get_backend().check()
    assert "ACTA_ENCRYPTION_KEYS" in error.msg


def test_a_result_follows_its_task():
    result = tasks.echo.using(priority=7, queue_name="mail").enqueue(1, two=(2,))
    assert (fresh(result).status, result.attempts, result.started_at) == ("READY", 0, None)
    work()
    assert (fresh(result).return_value, result.attempts) == ([[1], {"two": [2]}], 1)
    assert result.enqueued_at <= result.started_at <= result.finished_at
    assert asyncio.run(tasks.echo.aget_result(result.id)) == result
    for unknown in ("", "..", "a/b", 123, f"{'0' * 24}-default", f"{'0' * 24}-unknown"):
        with pytest.raises(TaskResultDoesNotExist):
            tasks.echo.get_result(unknown)


def test_an_argument_whose_keys_would_change_is_refused(acta_server):
    with pytest.raises(ValueError, match="echo: argument 2 has a dict with a key that is not a string"):
        tasks.echo.enqueue("first", [{1: "a", "1": "b"}])
    with pytest.raises(ValueError, match="echo: argument 'counts' has a dict"):
        tasks.echo.enqueue(1, counts={1: 2})
    acta_server.assert_enqueued(count=0)


def test_priorities_and_queues_set_the_order():
    priorities = [-100, -50, -1, 0, 1, 2, 25, 26, 100]
    for priority in priorities:
        tasks.echo.using(priority=priority).enqueue(priority)
    tasks.echo.using(queue_name="mail").enqueue("mail")
    assert work("mail", "default") == ["mail", *reversed(priorities)]


@pytest.mark.parametrize("prefix", ["", "shop-"])
def test_empty_queues_serve_those_that_tasks_name(acta_client, caplog, prefix):
    foreign = acta_client.queue(f"plain/{prefix}foreign").enqueue(name="chores.tasks.version")
    with with_any_queue(QUEUE_PREFIX=prefix):
        tasks.echo.enqueue("default")
        tasks.send.enqueue("declared")
        tasks.echo.using(queue_name="mail").enqueue("moved")
        assert not caplog.messages
        assert sorted(work()) == ["declared", "default", "moved"]
    assert f"has imported (plain/{prefix}default, plain/{prefix}mail); to serve others" in caplog.text
    assert acta_client.job(foreign.id).state == "ready"


def test_empty_queues_warn_once_of_a_queue_that_no_task_names(caplog):
    with with_any_queue():
        for number in range(2):
            tasks.echo.using(queue_name="tenant-1").enqueue(number)
        tasks.send.enqueue("not asked for")
        (warning,) = caplog.messages
        assert "list the queues in QUEUES, or run `manage.py acta_worker tenant-1`" in warning
        assert work("tenant-1") == [0, 1]
    assert "to serve others" not in caplog.text


def test_empty_queues_include_tasks_that_are_imported_after_the_worker_is_made(acta_server, monkeypatch):
    with with_any_queue():
        worker = acta.django.worker()
        monkeypatch.setattr(tasks, "late", tasks.echo.using(queue_name="late"), raising=False)
        monkeypatch.setattr(tasks, "invalid", tasks.echo.using(queue_name="not a name"), raising=False)

        @worker.task
        def needs_no_queue():
            return "done"

        result, job = tasks.late.enqueue(), needs_no_queue.enqueue()
        driver = acta_server.driver(worker)
        driver.run_due()
        assert (fresh(result).status, driver.finish(job.id).output) == ("SUCCESSFUL", "done")


@pytest.mark.parametrize("has_zones", [True, False])
def test_a_deferred_task_waits(acta_server, has_zones):
    with override_settings(USE_TZ=has_zones):
        result = tasks.echo.using(run_after=timezone.now() + timedelta(hours=2)).enqueue()
        for status in ("READY", "SUCCESSFUL"):
            acta_server.driver(acta.django.worker()).skip(4000)
            assert fresh(result).status == status
        assert result.finished_at > tasks.echo.get_result(result.id).task.run_after - timedelta(seconds=1)


def test_the_worker_stores_its_schedules_and_takes_the_development_grace(acta_server):
    with configured(WORKER={"grace": "none"}):
        item, mail = {"name": tasks.echo.module_path}, acta.django.queue("mail")
        acta.django.worker().schedule("digest", "@every 1h", item, queue=mail)
        work("default")
        acta_server.driver().skip(timedelta(hours=1))
        work()
        assert {job.state for job in mail.find()} == {"succeeded"}


def test_errors_retries_and_signals(acta_server):
    def record(task_result, **_):
        connection.ensure_connection()
        seen.setdefault(task_result.id, []).append(task_result.status)

    seen = {}
    for signal in (signals.task_enqueued, signals.task_started, signals.task_finished):
        signal.connect(record)
    failed, retried = asyncio.run(tasks.parse.aenqueue("{")), tasks.flaky.enqueue()
    acta_server.driver(acta.django.worker(), raise_errors=False).skip(3600)
    assert (fresh(failed).status, failed.errors[0].exception_class) == ("FAILED", json.JSONDecodeError)
    assert "in parse" in failed.errors[0].traceback
    assert fresh(retried).return_value == [1, retried.id]
    assert seen == {
        failed.id: ["READY", "RUNNING", "FAILED"],
        retried.id: ["READY", "RUNNING", "RUNNING", "SUCCESSFUL"],
    }


@pytest.mark.parametrize(("job", "attempts"), [({}, 1), ({"max_attempts": 2}, 3)])
def test_a_job_from_elsewhere_is_retried_only_if_its_task_allows_that(acta_server, acta_client, job, attempts):
    def record(task_result, **_):
        finished.append(task_result.status)

    finished = []
    signals.task_finished.connect(record)
    with configured(JOB=job):
        queue = acta.django.queue()
        failing = queue.enqueue({"args": ["{"]}, name="chores.tasks.parse", max_attempts=3)
        flaky = queue.enqueue(name="chores.tasks.flaky", max_attempts=3)
        acta_server.driver(acta.django.worker(), raise_errors=False).skip(3600)
    assert [acta_client.job(added.id).attempts for added in (failing, flaky)] == [attempts, 2]
    assert sorted(finished) == ["FAILED", "SUCCESSFUL"]


def test_a_job_from_elsewhere_can_name_only_a_task(acta_client):
    good, bad = acta.django.queue().enqueue_many({"name": name} for name in ("chores.tasks.version", "os.getpid"))
    work()
    assert tasks.version.get_result(good.id).return_value == "first"
    assert "is not a task" in acta_client.job(bad.id).failure.message


@pytest.mark.parametrize("was_a_function", [False, True])
def test_a_task_of_a_newer_release_is_left_for_a_worker_that_has_it(acta_server, acta_client, was_a_function):
    result = tasks.version.enqueue()
    tasks.echo.enqueue("behind it")
    [job] = acta_server.assert_enqueued("chores.tasks.version")
    with pytest.MonkeyPatch.context() as old_release:
        if was_a_function:
            old_release.setattr(tasks, "version", tasks.version.func)
        else:
            old_release.delattr(tasks, "version")
        acta.django._running._is_async.cache_clear()
        assert work() == ["behind it"]
    assert (set(endings(acta_client, job)), fresh(result).status) == ({"not-started"}, "READY")
    assert acta_server.driver(acta.django.worker()).finish(job.id).output == "first"


@pytest.fixture
def deploys(monkeypatch):
    """Workers leave a typed payload for a newer one, as they do without the kit."""
    monkeypatch.setattr(QueueWorker, "_screen", interception._screen)


@pytest.mark.usefixtures("deploys")
def test_an_argument_of_a_newer_release_is_left_for_a_worker_that_has_it(acta_server, acta_client):
    def record(task_result, **_):
        finished.append(task_result.status)

    finished, result = [], tasks.send.enqueue("hello")
    signals.task_finished.connect(record)
    [job] = acta_server.assert_enqueued("chores.tasks.send")
    with pytest.MonkeyPatch.context() as old_release:
        old_release.setattr(tasks, "send", tasks.version)
        work()
    assert (set(endings(acta_client, job)), fresh(result).status, finished) == ({"not-started"}, "READY", [])
    acta_server.driver(acta.django.worker()).finish(job.id)
    assert finished == ["SUCCESSFUL"]


@pytest.mark.usefixtures("deploys")
def test_a_type_error_that_no_deploy_explains_is_a_failure(acta_server, acta_client):
    tasks.version.enqueue("an argument that the producer's task lacks too")
    tasks.parse.enqueue(None)
    work()
    assert [endings(acta_client, job)[0] for job in acta_server.assert_enqueued(count=2)] == ["failed"] * 2


def test_the_kit_raises_for_a_missing_task(acta_server):
    acta.django.queue().enqueue(name="chores.tasks.misspelt")
    with pytest.raises(ImportError, match="misspelt"):
        acta_server.driver(acta.django.worker()).run_due()


def test_a_task_is_sent_once_every_transaction_has_committed(acta_server):
    with suppress(KeyError), transaction.atomic("other"):
        with transaction.atomic():
            tasks.echo.enqueue("the outer one rolls back")
        raise KeyError
    with transaction.atomic():
        result = tasks.echo.enqueue("kept")
        with pytest.raises(ValueError, match="bytes; up to"), transaction.atomic():
            tasks.echo.enqueue("its savepoint rolls back")
            tasks.echo.enqueue("x" * 2**20)
        assert fresh(result).enqueued_at is None
        acta_server.assert_enqueued(count=0)
    assert result.enqueued_at
    assert work() == ["kept"]


def test_a_task_in_the_outbox_has_a_result(acta_server):
    connection.cursor().executescript(acta_server.outbox_ddl("sqlite"))
    with configured(DATABASE="default", QUEUE_PREFIX="shop-"):
        with transaction.atomic():
            tasks.echo.enqueue("lost")
            transaction.set_rollback(True)
        result = tasks.echo.enqueue("kept")
        assert tasks.echo.get_result(result.id).args == ["kept"]
        acta_server.relay("default.db")
        acta_server.assert_enqueued(queue="plain/shop-default")
        assert (work(), fresh(result).status) == (["kept"], "SUCCESSFUL")


@pytest.mark.parametrize("alias", [None, "other"])
def test_an_encrypted_task(acta_server, acta_client, alias):
    if alias:
        connections[alias].cursor().executescript(acta_server.outbox_ddl("sqlite"))
    with configured(DATABASE=alias, MIDDLEWARE=["chores.tasks.encryption"]):
        result = tasks.echo.enqueue("confidential")
        assert tasks.echo.get_result(result.id).args == ["confidential"]
        if alias:
            acta_server.relay("other.db")
        work()
        (job,) = acta_server.assert_enqueued()
        assert fresh(result).return_value == acta_client.result(job.id) == [["confidential"], {}]
    assert "confidential" not in str(acta.Client().job(job.id).raw)
    with pytest.raises(acta.MissingKey):
        result.refresh()


@pytest.fixture
def postgres():
    with database("postgres", None) as url, closing(connections["postgres"]) as own:
        parts = urlsplit(url)
        own.settings_dict.update(
            HOST=parts.hostname, PORT=parts.port, USER=parts.username, PASSWORD=parts.password, NAME=parts.path[1:]
        )
        yield url


@pytest.mark.parametrize("has_ledger", [True, False])
def test_a_task_is_part_of_a_postgresql_transaction(postgres, has_ledger):
    if not has_ledger:
        create_outbox(postgres)
    with (
        acta.testing.Server(database_url=postgres if has_ledger else None) as server,
        configured(DATABASE="postgres", CLIENT={"url": server.url}, JOB={"cost": 2, "metadata": {"tenant": "north"}}),
    ):
        with transaction.atomic("postgres"):
            lost = tasks.echo.enqueue("lost")
            transaction.set_rollback(True, "postgres")
        with transaction.atomic("postgres"):
            kept = tasks.echo.enqueue("100% kept")
            assert fresh(kept).status == "READY"
        later = tasks.echo.using(run_after=timezone.now() + timedelta(hours=1)).enqueue("later")
        tasks.echo.using(priority=5).enqueue("urgent")
        assert tasks.echo.get_result(kept.id).args == ["100% kept"]
        if not has_ledger:
            server.relay(postgres)
        assert (work(), fresh(kept).status, fresh(later).status) == (["urgent", "100% kept"], "SUCCESSFUL", "READY")
        assert [(job.cost, job.metadata) for job in acta.django.queue().find()] == [(2, {"tenant": "north"})] * 3
        with pytest.raises(TaskResultDoesNotExist):
            tasks.echo.get_result(lost.id)


def test_async_tasks_have_their_own_threads_and_close_their_connections():
    results = [tasks.meet.enqueue(), tasks.meet.enqueue()]
    assert [used.connection for used in set(work("--concurrency", "2"))] == [None, None]
    assert [fresh(result).status for result in results] == ["SUCCESSFUL"] * 2


@pytest.mark.parametrize("isolation", [False, True])
def test_middleware_reaches_an_async_task(isolation):
    with configured(MIDDLEWARE=["chores.tasks.French"], WORKER={"isolation": isolation}):
        result = tasks.language.enqueue()
        work()
        assert fresh(result).return_value == "fr"


def test_mistakes_are_explained():
    mistakes = {"URL": "x", "DATABASE": "none", "JOB": {"key": "k"}, "MIDDLEWARE": "a.B", "WORKER": {"threads": 1}}
    for name, value in mistakes.items():
        with configured(**{name: value}), pytest.raises(CommandError, match=name):
            call_command("check")
    for message, arguments in {"not in QUEUES": ["male"], "no weight": ["mail=2", "default"]}.items():
        with pytest.raises(CommandError, match=message):
            work(*arguments)


def test_the_worker_reloads_and_outlives_a_syntax_error():
    def version():
        result = tasks.version.enqueue()
        eventually(lambda: fresh(result).is_finished)
        return result.return_value

    source, log = Path("chores/tasks.py"), Path("log")
    command = [sys.executable, "-m", "django", "acta_worker"]
    with log.open("w") as errors, subprocess.Popen(command, stderr=errors) as process:
        try:
            assert version() == "first"
            Path("chores/models.py").write_text("def")
            eventually(lambda: "starts again when the code changes" in log.read_text())
            source.write_text(source.read_text().replace('"first"', '"second"'))
            Path("chores/models.py").unlink()
            assert version() == "second"
        finally:
            process.terminate()
        assert process.wait(TIMEOUT) == 0


def test_an_instrumented_request_leads_to_one_trace_and_one_report():
    """Last, because the instrumentation stays."""
    from django.http import HttpResponse
    from django.test import Client
    from django.urls import path
    from opentelemetry import trace

    import instrumented

    class Urls:
        urlpatterns = (path("", transaction.atomic(lambda _: HttpResponse(tasks.parse.enqueue("{").id))),)

    trace.set_tracer_provider(instrumented.provider)
    instrumented.instrument("Django", "URLLib3", "SQLite3", "Threading", "Asyncio")
    instrumented.start_sentry()
    with override_settings(ROOT_URLCONF=Urls):
        Client().get("/")
    work()
    traces = {span.kind.name: span.context.trace_id for span in instrumented.spans.get_finished_spans()}
    assert traces["CONSUMER"] == traces["SERVER"]
    assert [event["exception"]["values"][-1]["type"] for event in instrumented.events] == ["JSONDecodeError"]


@pytest.fixture
def orders(acta_client, acta_server):
    """Runs a handler's job to its end, and returns the job and the number of rows that it has left."""

    def run(handler, batch=False):
        worker = acta.Worker(queue)
        (worker.batch_handler("order", size=2) if batch else worker.handler("order"))(handler)
        job, *_ = queue.enqueue_many([{"name": "order", "max_attempts": 2}] * (2 if batch else 1))
        job = acta_server.driver(worker, raise_errors=False).finish(job.id)
        with connection.cursor() as cursor:
            return job, cursor.execute("SELECT count(*) FROM orders").fetchone()[0]

    queue = acta_client.queue("plain/orders")
    connection.cursor().execute("CREATE TABLE orders (id integer)")
    yield run
    connection.cursor().execute("DROP TABLE orders")


def insert_order():
    connection.cursor().execute("INSERT INTO orders VALUES (1)")


def fail_once(item):
    if item.attempts == 1:
        raise ValueError


@pytest.mark.parametrize("in_test_transaction", [False, True])
@pytest.mark.parametrize(
    "end", [lambda item: item.sleep(60, step="pause"), lambda item: item.wait_signal("go", step="go"), fail_once]
)
def test_a_step_with_uncommitted_writes_fails_its_job(orders, end, in_test_transaction):
    def handler(item):
        with transaction.atomic():
            item.step("insert", insert_order)
            end(item)

    with transaction.atomic() if in_test_transaction else nullcontext():
        job, rows = orders(handler)
    assert (job.state, job.raw["fence"], rows) == ("failed", 1, 0)
    assert "put `transaction.atomic()` inside the step" in job.failure.message


def test_a_step_with_uncommitted_writes_fails_its_job_in_a_batch(orders):
    @transaction.atomic
    def handler(items):
        items[0].step("insert", insert_order)
        if len(items) > 1:
            raise ValueError

    job, _ = orders(handler, batch=True)
    assert job.failure.code == "uncommitted"


@pytest.mark.parametrize("in_test_transaction", [False, True])
def test_steps_that_no_rollback_undoes_are_kept(orders, in_test_transaction):
    def handler(item):
        item.step("inner transaction", transaction.atomic(insert_order))
        item.step("no transaction", insert_order)
        with transaction.atomic():
            item.step("only reads", lambda: connection.cursor().execute("SELECT * FROM orders").fetchone())
            insert_order()
            item.sleep(60, step="pause")

    with transaction.atomic() if in_test_transaction else nullcontext():
        job, rows = orders(handler)
    assert (job.state, rows) == ("succeeded", 3)
