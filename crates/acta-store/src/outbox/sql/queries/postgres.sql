-- Queries for PostgreSQL.

-- name: postgres/due
-- An instant that the planner may look at, and a limit that it may not: it follows the index, whatever there is.
SELECT id
FROM {table}
WHERE until_ms IS NOT NULL AND until_ms <= (extract(epoch FROM statement_timestamp()) * 1000)::bigint
ORDER BY until_ms
LIMIT (SELECT $1::bigint)

-- name: postgres/look
-- Estimates of how many rows there are may be old, and lead nowhere else: a limit that the planner does not know makes it follow the
-- index, instead of sorting all that is there; and the first held row of a line is asked for once a row, by a range of lanes that is
-- one lane, whose order only one index has.
WITH c AS MATERIALIZED (
    SELECT id, message, namespace, name, payload, lane, dedup_key, options, refusals, staged_ms, requeued_ms
    FROM {table}
    WHERE status = 0 AND id <> ALL ($2::bigint[]) AND namespace <> ALL ($3::text[])
    ORDER BY id
    LIMIT (SELECT $1::bigint)
)
SELECT c.*,
       (SELECT o.id FROM {table} o
        WHERE o.status IN (1, 2) AND o.namespace = c.namespace AND o.lane >= c.lane AND o.lane <= c.lane
        ORDER BY o.lane, o.id
        LIMIT 1)
FROM c
ORDER BY c.id

-- name: postgres/parked
-- As `look` finds the held rows of a line.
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
-- By its message, too: a table that was emptied meanwhile may have given its number to another row.
DELETE FROM {table} WHERE {free 1} AND message = ANY ($2::text[])
