from django.utils import translation

import acta


class Language(acta.Middleware):
    """Runs a job in the language of the request that led to it."""

    def enqueue(self, queue, items):
        for item in items:
            item["metadata"].setdefault("language", translation.get_language() or "en")

    def handle(self, item):
        with translation.override(item.metadata.get("language", "en")):
            yield

    def handle_batch(self, items):
        yield  # A batch has no single language.
