DEBUG = True
SECRET_KEY = "only for this example"
ROOT_URLCONF = "shop.urls"
INSTALLED_APPS = ["django_tasks", "acta.django", "shop"]
MIDDLEWARE = ["django.middleware.locale.LocaleMiddleware"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db", "OPTIONS": {"timeout": 60}}}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"

TASKS = {
    "default": {
        "BACKEND": "acta.django.Backend",
        "QUEUES": ["default", "payments", "views"],
        "OPTIONS": {
            # If the ledger is unavailable, a view that needs it fails after 5 seconds. The worker keeps trying.
            "CLIENT": {"timeout": 5},
            # On SQLite, the ledger is the file shop.db.acta. On PostgreSQL, it is in the database itself.
            "LEDGER": "default",
            "MIDDLEWARE": ["shop.middleware.Language"],
            "WORKER": {"concurrency": 4},
        },
    }
}
