"""The modules of `django.tasks`, or of its backport if the project uses that."""

from importlib import import_module
from importlib.util import find_spec
from typing import Any

import django
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

_IS_BACKPORT = django.VERSION < (6,) or any(app.split(".")[0] == "django_tasks" for app in settings.INSTALLED_APPS)
_PACKAGE = "django_tasks" if _IS_BACKPORT else "django.tasks"

if not find_spec(_PACKAGE):
    raise ImproperlyConfigured("acta.django needs Django 6, or its tasks' backport: pip install 'django-tasks>=0.12'")

task_backends: Any = import_module(_PACKAGE).task_backends
base: Any = import_module(f"{_PACKAGE}.base")
signals: Any = import_module(f"{_PACKAGE}.signals")
BaseTaskBackend: Any = import_module(f"{_PACKAGE}.backends.base").BaseTaskBackend
TaskResult: Any = base.TaskResult
normalize_json: Any = import_module("django_tasks.utils" if _IS_BACKPORT else "django.utils.json").normalize_json

_exceptions = import_module(f"{_PACKAGE}.exceptions")
InvalidTask: type[Exception] = getattr(_exceptions, "InvalidTask", None) or _exceptions.InvalidTaskError
TaskResultDoesNotExist: type[Exception] = _exceptions.TaskResultDoesNotExist
