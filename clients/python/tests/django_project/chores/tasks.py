import json
import threading

import django
from asgiref.sync import sync_to_async
from django.db import connection
from django.utils import translation

import acta.django

if django.VERSION < (6,):
    from django_tasks import task
else:
    from django.tasks import task

calls = []
meeting = threading.Barrier(2)


class French:
    def handle(self, _):
        with translation.override("fr"):
            yield


def encryption():
    return acta.Encryption("A" * 43 + "=")


@task
def echo(*args, **kwargs):
    calls.extend(args)
    return [args, kwargs]


@task(queue_name="mail")
def send(text):
    calls.append(text)


@task
def version():
    return "first"


@task(takes_context=True)
@acta.django.options(max_attempts=3)
def flaky(context):
    return [1 / (context.attempt - 1), context.task_result.id]


@task
async def parse(text):
    return json.loads(text)


@task
async def language():
    return translation.get_language()


@task
async def meet():
    def query():
        connection.ensure_connection()
        calls.append(django.db.connections["default"])
        meeting.wait(60)

    await sync_to_async(query)()
