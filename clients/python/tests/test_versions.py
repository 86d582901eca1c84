"""A server or a ledger that is too old gives one error, which has the remedy."""

from contextlib import closing

import pytest

import acta
from databases import PostgresServer, database, execute, with_dbapi

NEWER_SERVER = "^this client needs a newer server; upgrade `orchestrator serve` at "


def forget_field(proxy, name):
    """Rename a field, so that the server refuses it as one that it does not know."""
    proxy.on_sent = lambda piece, _: piece.replace(b'"%b"' % name, b'"%b"' % name.upper())
    proxy.on_received = lambda piece, _: piece.replace(name.upper(), name)


def test_a_worker_stops_before_it_claims_a_job(client, proxy, proxied):
    proxy.on_sent = lambda piece, _: piece.replace(b'"protocol":"4"', b'"protocol":"9"')
    job, worker = proxied.enqueue(), acta.Worker(proxied)
    worker.handler(lambda item: None)
    with pytest.raises(acta.ApiError, match=NEWER_SERVER):
        worker.run(wait=0)
    assert client.job(job.id).state == "ready"


def test_a_typed_job_or_schedule_is_refused_after_one_request(proxy, proxied):
    forget_field(proxy, b"typed")
    with pytest.raises(acta.ApiError, match=NEWER_SERVER):
        proxied.enqueue(typed=True)
    with pytest.raises(acta.ApiError, match=NEWER_SERVER):
        proxied.schedule("hourly", "@every 1h", {"typed": True})
    assert proxy.operations == ["items", "hourly"]


def test_another_refusal_does_not_blame_the_version(proxy, proxied):
    forget_field(proxy, b"lane")
    with pytest.raises(acta.ApiError, match=r"^items\[0\]\.lane: "):
        proxied.enqueue(lane="north")


def test_a_transaction_needs_the_format_of_the_previous_release(tmp_path, queue):
    with database("postgres", None) as url, closing(PostgresServer(tmp_path, url)) as server:
        execute(url, "UPDATE acta.ledger SET format = 18, oldest_format = 16")
        with with_dbapi(url) as connection, pytest.raises(acta.ActaError, match=r"too old; .*`orchestrator migrate`"):
            queue.enqueue_in(connection, "refused")
        execute(url, "UPDATE acta.ledger SET format = 19")
        with with_dbapi(url) as connection:
            queue.enqueue_in(connection, "added")
        with acta.Client(server.url) as client:
            assert [job.payload for job in client.queue(queue.name).find()] == ["added"]
