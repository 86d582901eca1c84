-- Queries for SQLite.

-- name: sqlite/due
SELECT id FROM {table} WHERE until_ms IS NOT NULL AND until_ms <= (SELECT {now}) ORDER BY until_ms LIMIT $1

-- name: sqlite/poll
SELECT c.id, c.message, c.namespace, c.name, c.payload, c.lane, c.dedup_key, c.options, c.refusals,
       c.staged_ms, c.requeued_ms,
       CASE WHEN c.lane IS NOT NULL THEN (SELECT o.id FROM {table} o INDEXED BY {name}_held
                                          WHERE o.namespace = {queue of c} AND o.lane = c.lane AND o.status IN (1, 2)
                                          ORDER BY o.id LIMIT 1) END
FROM {table} c INDEXED BY {name}_pending
WHERE c.status = 0 AND c.namespace NOT IN (SELECT value FROM json_each($2))
ORDER BY c.id
LIMIT $1

-- name: sqlite/parked
SELECT q.id
FROM (SELECT o.id, o.status, first_value(o.status) OVER (ORDER BY o.id) AS head
      FROM (SELECT id, status FROM {table} INDEXED BY {name}_held
            WHERE namespace = $1 AND lane = $2 AND status IN (1, 2) ORDER BY id LIMIT $3) o) q
WHERE q.status = 2 AND q.head = 2

-- name: sqlite/remove
DELETE FROM {table} WHERE id = $1 AND message = $2
