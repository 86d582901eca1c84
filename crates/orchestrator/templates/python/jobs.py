"""The jobs and their worker. Run it with `acta-worker jobs`."""

import os

import acta

TAX_PERCENT = {"DE": 19, "NL": 21}

# ACTA_URL may name a PostgreSQL database or a server. Without it, `orchestrator` uses this file too.
URL = os.environ.get("ACTA_URL") or "sqlite:.orchestrator/acta.db"

# If the ledger is down, an enqueue fails after 5 seconds, so that a web request does not hang. The worker keeps trying.
queue = acta.Client(URL, timeout=5).queue("plain/invoices")

# Isolation runs each job in a child process, so that one that hangs or crashes cannot harm the others.
# With this grace and lease, the worker stops within 30 seconds, and the jobs of a lost machine run again as soon.
worker = acta.Worker(queue, concurrency=2, isolation=True, grace=20, lease=20)


@worker.task(name="add-tax", max_attempts=5, timeout=60)
def add_tax(country: str, cents: int) -> int:
    """Return an invoice's total in cents."""
    if country not in TAX_PERCENT:
        # A business exception fails the job at once. Any other exception is retried.
        raise acta.BusinessException(f"no tax rate for {country}", code="unknown-country")
    return cents + cents * TAX_PERCENT[country] // 100
