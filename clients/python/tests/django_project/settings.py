import django

DEBUG = True
SECRET_KEY = "test"
INSTALLED_APPS = ["acta.django", "chores", *["django_tasks"] * (django.VERSION < (6,))]
DATABASES = {name: {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{name}.db"} for name in ("default", "other")}
# The tests that use it fill in the rest.
DATABASES["postgres"] = {"ENGINE": "django.db.backends.postgresql"}
TASKS = {"default": {"BACKEND": "acta.django.Backend", "QUEUES": ["default", "mail"]}}
ALLOWED_HOSTS = ["testserver"]
