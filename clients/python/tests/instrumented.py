"""Turns on the real instrumentation of OpenTelemetry and Sentry. As a pytest plugin, it does so for any test."""

import importlib
import logging

import sentry_sdk
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from sentry_sdk.integrations.logging import LoggingIntegration

LIBRARIES = [
    "Asyncio",
    "AsyncPG",
    "Psycopg",
    "Psycopg2",
    "PyMySQL",
    "SQLAlchemy",
    "SQLite3",
    "Threading",
    "URLLib3",
]

events, spans, provider = [], InMemorySpanExporter(), TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(spans))


class Memory(sentry_sdk.Transport):
    def capture_envelope(self, envelope):
        events.extend(filter(None, [envelope.get_event()]))


def instrument(*libraries):
    for name in libraries:
        module = importlib.import_module(f"opentelemetry.instrumentation.{name.lower()}")
        instrumentor = getattr(module, f"{name}Instrumentor")()
        instrumentor.instrument(tracer_provider=provider, skip_dep_check=True)
        assert instrumentor.is_instrumented_by_opentelemetry


def start_sentry():
    sentry_sdk.init(
        transport=Memory(), traces_sample_rate=1, integrations=[LoggingIntegration(event_level=logging.ERROR)]
    )


def pytest_configure():
    instrument(*LIBRARIES)
    start_sentry()


def pytest_terminal_summary(terminalreporter):
    scopes = {span.instrumentation_scope.name.rpartition(".")[2] for span in spans.get_finished_spans()}
    terminalreporter.write_line(f"spans of {' '.join(sorted(scopes))}")
