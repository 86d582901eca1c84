-- Queries for PostgreSQL.

-- name: postgres/due
-- A stable timestamp and a limit hidden from the planner force an index scan, regardless of statistics.
SELECT id
FROM {table}
WHERE until_ms IS NOT NULL AND until_ms <= (extract(epoch FROM statement_timestamp()) * 1000)::bigint
ORDER BY until_ms
LIMIT (SELECT $1::bigint)

-- name: postgres/poll
-- Written so that stale statistics cannot change the plan. Hiding the limit from the planner forces an index scan
-- instead of a full sort. The first deferred or parked row of a lane is looked up once per row, using a one-lane range
-- whose order only one index provides.
WITH c AS MATERIALIZED (
    SELECT id, message, namespace, name, payload, lane, dedup_key, options, refusals, staged_ms, requeued_ms
    FROM {table}
    WHERE status = 0 AND id <> ALL ($2::bigint[]) AND namespace <> ALL ($3::text[])
    ORDER BY id
    LIMIT (SELECT $1::bigint)
)
SELECT c.*,
       (SELECT o.id FROM {table} o
        WHERE o.status IN (1, 2) AND o.namespace = {queue of c} AND o.lane >= c.lane AND o.lane <= c.lane
        ORDER BY o.lane, o.id
        LIMIT 1)
FROM c
ORDER BY c.id

-- name: postgres/parked
-- Uses the same one-lane range as the query above.
SELECT q.id
FROM unnest($1::text[], $2::text[]) l (namespace, lane)
CROSS JOIN LATERAL (
    SELECT f.id, f.status, first_value(f.status) OVER (ORDER BY f.id) AS head
    FROM (SELECT o.id, o.status FROM {table} o
          WHERE o.status IN (1, 2) AND o.namespace = l.namespace AND o.lane >= l.lane AND o.lane <= l.lane
          ORDER BY o.lane, o.id
          LIMIT (SELECT $3::bigint)) f) q
WHERE q.status = 2 AND q.head = 2

-- name: postgres/remove
-- Also matches the message id, because a truncated table may have reused the row id.
DELETE FROM {table} WHERE {free 1} AND message = ANY ($2::text[])
