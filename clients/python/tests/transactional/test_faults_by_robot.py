"""A conflict or a lost connection uses no attempt in a loop, a batch or an isolated process either."""

import psycopg
import pytest

from robot_kinds import in_every_kind, play

FAULTS = {
    "serialization failure": "DO $$ BEGIN RAISE serialization_failure; END $$",
    "deadlock": "DO $$ BEGIN RAISE deadlock_detected; END $$",
    "lost connection": "SELECT pg_terminate_backend(pg_backend_pid())",
}


async def charges(item, form):
    url, table, fault = item.payload
    # In a batch, the first fault only divides the batch.
    sql = fault if item.fence < 3 else f"INSERT INTO {table} VALUES ('charge')"
    if form.name == "blocking":
        with psycopg.connect(url) as connection:
            return item.step_in(connection, "charge", lambda: connection.execute(sql).rowcount)
    async with await psycopg.AsyncConnection.connect(url) as connection:

        async def charge():
            return (await connection.execute(sql)).rowcount

        return await item.aio.step_in(connection, "charge", charge)


@in_every_kind
@pytest.mark.parametrize("fault", FAULTS)
def test_a_fault_of_the_transaction_uses_no_attempt(client, queue, shop, kind, fault):
    job = play(client, queue, kind, charges, [shop.url, shop.table, FAULTS[fault]], max_attempts=1)
    assert (job.state, job.attempts, shop.writes) == ("succeeded", 1, ["charge"])
