# Enqueues, claims and settles jobs through the SQL functions, with psycopg 3.
# DATABASE_URL must name a ledger with the `orders` table from docs/reference/sql.md.

import os

import psycopg
from psycopg.types.json import Json

LEASE_LOST = "ACTA3"

with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
    with db.transaction():
        db.execute("INSERT INTO orders (id, customer) VALUES (2001, 'north'), (2002, 'south')")
        for order in (2001, 2002):
            db.execute(
                "SELECT acta.enqueue('plain/orders', %s, key => %s, max_attempts => 5)",
                [Json({"order": order}), str(order)],
            )

    def ship(job, fence):
        """Ships an order and completes its job. Returns False if the lease was lost."""
        try:
            with db.transaction():
                db.execute("UPDATE orders SET shipped = now() WHERE id = %s", [job["order"]])
                db.execute("SELECT acta.complete('plain/orders', %s, %s)", [job["id"], fence])
        except psycopg.Error as error:
            if error.sqlstate != LEASE_LOST:
                raise
            print(f"order {job['order']}: lease lost, nothing is written")
            return False
        print(f"order {job['order']}: shipped")
        return True

    def claim(worker, lease):
        row = db.execute(
            "SELECT id, fence, payload FROM acta.claim('plain/orders', %s, lease => %s)", [worker, lease]
        ).fetchone()
        return {"id": row[0], "order": row[2]["order"]}, row[1]

    job, fence = claim("worker-1", "10 minutes")
    db.execute("SELECT * FROM acta.heartbeat('plain/orders', %s, %s)", [[job["id"]], [fence]])
    assert ship(job, fence)

    # Too slow: another worker has taken over before this one is done.
    job, old_fence = claim("worker-1", "1 millisecond")
    db.execute("SELECT pg_sleep(0.01)")
    job, fence = claim("worker-2", "10 minutes")
    assert not ship(job, old_fence)
    assert ship(job, fence)
