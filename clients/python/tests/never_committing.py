"""A Django project whose test never commits, on the database in SHOP. test_kit_transactions.py runs it."""

import os
from contextlib import suppress
from urllib.parse import urlsplit

import django
from django.conf import settings
from django.db import connection, transaction
from django.test import TestCase, override_settings

import acta.django
from acta.testing import Server

shop = urlsplit(os.environ["SHOP"])
database = {"ENGINE": "django.db.backends.sqlite3", "NAME": shop.path}
if shop.scheme == "postgres":
    database = {"NAME": shop.path[1:], "HOST": shop.hostname, "PORT": shop.port, "USER": shop.username}
    database["ENGINE"] = "django.db.backends.postgresql"
settings.configure(DATABASES={"default": database})
django.setup()


def configured(server, **options):
    options["CLIENT"] = {"url": server.url}
    backend = {"BACKEND": "acta.django.Backend", "QUEUES": ["default", "mail"], "OPTIONS": options}
    return override_settings(TASKS={"default": backend})


class Orders(TestCase):
    def test_a_task_in_the_database_arrives_when_the_applications_block_ends(self):
        with Server() as server, configured(server, DATABASE="default"):
            from chores import tasks

            with suppress(KeyError), transaction.atomic():
                tasks.echo.enqueue("lost")
                raise KeyError
            with transaction.atomic():
                result = tasks.echo.enqueue("kept")
                server.assert_enqueued(count=0)
            server.driver(acta.django.worker()).run_due()
            result.refresh()
            assert (tasks.calls, result.status) == (["kept"], "SUCCESSFUL")

    def test_a_task_for_after_the_commit_arrives_once(self):
        with Server() as server, configured(server):
            from chores import tasks

            with suppress(KeyError), transaction.atomic():
                tasks.echo.enqueue("lost")
                raise KeyError
            with self.captureOnCommitCallbacks(execute=True):
                tasks.echo.enqueue("captured")
            with transaction.atomic():
                tasks.echo.enqueue("first")
                tasks.echo.enqueue("second")
                server.assert_enqueued(count=1)
            jobs = server.assert_enqueued(count=3)
            assert [job.payload["args"] for job in jobs] == [["captured"], ["first"], ["second"]]

    def test_a_plain_step_fails_only_inside_the_handlers_own_block(self):
        def insert():
            connection.cursor().execute("INSERT INTO charges VALUES (1)")

        def handle(item):
            item.step("bare", insert)
            item.step("own block", transaction.atomic(insert))
            with transaction.atomic():
                item.step("reads", lambda: connection.cursor().execute("SELECT * FROM charges") and None)
                item.step("writes", insert)

        connection.cursor().execute("CREATE TABLE charges (id integer)")
        insert()
        with Server() as server, acta.Client(server.url) as client:
            worker = acta.Worker(queue := client.queue("plain/orders"))
            worker.handler(handle)
            with self.assertRaisesRegex(acta.ActaError, "'writes' has returned inside a transaction"):
                server.driver(worker).finish(queue.enqueue().id)

    def test_a_step_is_saved_when_the_handlers_block_ends(self):
        def handle(item):
            with suppress(KeyError), transaction.atomic():
                item.step_in(connection, "charge", lambda: calls.append("lost"))
                raise KeyError
            with transaction.atomic():
                item.step_in(connection, "charge", lambda: calls.append("kept"))
            item.sleep(3600, step="pause")
            item.step_in(connection, "outside any block", self.fail)

        calls = []
        with Server() as server, acta.Client(server.url) as client:
            worker = acta.Worker(queue := client.queue("plain/orders"))
            worker.handler(handle)
            with self.assertRaisesRegex(acta.ActaError, "commits each statement"):
                server.driver(worker).finish(queue.enqueue().id)
        assert calls == ["lost", "kept"]
