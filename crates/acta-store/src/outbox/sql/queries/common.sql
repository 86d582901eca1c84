-- Queries that all databases share.

-- name: defer
UPDATE {table}
SET namespace = {queue}, status = 1, until_ms = {now} + $3, refusals = refusals + 1, fault = $4
WHERE {free 1} AND message = $2 AND status = 0

-- name: discard
{delete} WHERE id {in 1} AND status = 3

-- name: discarded
SELECT id, message, namespace, name, payload, lane, dedup_key, options, refusals, staged_ms,
       nullif(staged_ms, staged_ms), quarantined_ms, fault, discarded_ms, actor, reason
FROM {table}_discarded
WHERE id > $1 AND ($2 IS NULL OR namespace = $2) AND ($3 IS NULL OR lane = $3) AND ($4 = 0 OR id {in 5})
ORDER BY id
LIMIT $6

-- name: hold
-- since_ms is the earliest time at which a remaining row could have been delivered: the first lease, or the last time
-- the lease holder saw an empty outbox. A lease longer than the maximum means that the clock was set back.
UPDATE {table}_source
SET since_ms = CASE WHEN since_ms IS NULL OR ($3 = 1 AND relay = $1) THEN {now} ELSE since_ms END,
    relay = $1, until_ms = {now} + $2
WHERE relay IS NULL OR relay = $1 OR until_ms <= {now} OR until_ms > {now} + $4

-- name: holder
SELECT relay, until_ms, since_ms, {now} FROM {table}_source

-- name: keep
INSERT INTO {table}_discarded
    (id, message, namespace, name, payload, lane, dedup_key, options, refusals, staged_ms, quarantined_ms, fault,
     discarded_ms, actor, reason)
SELECT id, message, namespace, name, payload, lane, dedup_key, options, refusals, staged_ms, quarantined_ms, fault,
       {now}, $2, $3
FROM {table}
WHERE id {in 1} AND status = 3 AND message NOT IN (SELECT d.message FROM {table}_discarded d)

-- name: let_go
UPDATE {table}_source SET relay = NULL, until_ms = NULL WHERE relay = $1

-- name: park
UPDATE {table} SET namespace = {queue}, status = 2 WHERE {free 1} AND status = 0 AND lane IS NOT NULL

-- name: postpone
UPDATE {table} SET namespace = {queue}, status = 1, until_ms = {now} + $2 WHERE {free 1} AND status = 0

-- name: quarantine
UPDATE {table}
SET status = 3, until_ms = NULL, quarantined_ms = {now}, fault = $3
WHERE {free 1} AND message = $2 AND status IN (0, 1, 2)

-- name: quarantined
SELECT id, message, namespace, name, payload, lane, dedup_key, options, refusals, staged_ms, requeued_ms,
       quarantined_ms, fault
FROM {table}
WHERE status = 3 AND id > $1 AND ($2 IS NULL OR namespace = $2) AND ($3 IS NULL OR lane = $3) AND ($4 = 0 OR id {in 5})
ORDER BY id
LIMIT $6

-- name: quarantined_with
SELECT {queue}, dedup_key, id FROM {table} WHERE status = 3 AND dedup_key {in texts 1}

-- name: release
UPDATE {table} SET status = 0, until_ms = NULL WHERE {free 1} AND status = 1 AND until_ms <= {now}

-- name: requeue
-- Assigns a new message id, because the old one is closed and may still be in flight.
UPDATE {table} {by id}
SET message = $3, status = 0, refusals = 0, requeued_ms = {now}, quarantined_ms = NULL
WHERE id = $1 AND message = $2 AND status = 3

-- name: correct
UPDATE {table} {by id} SET payload = $3 WHERE id = $1 AND message = $2 AND status = 3

-- name: source_id
SELECT id FROM {table}_source

-- name: stage
INSERT INTO {table} (namespace, name, payload, lane, dedup_key, options) VALUES ($1, $2, $3, $4, $5, $6)

-- name: standing
SELECT status, count(*), min(staged_ms) FROM {table} GROUP BY status

-- name: sweep
-- Finds the first deferred or parked row of each lane. If that row is parked, the lane is stranded. Appending an empty
-- string makes the planner treat the bound as a value rather than a column.
WITH RECURSIVE l (id, nth) AS (
    SELECT f.id, 1
    FROM (SELECT o.id FROM {table} o
          WHERE o.status IN (1, 2) AND o.lane IS NOT NULL
            AND (o.namespace, o.lane, o.id) > ($1, $2, 9223372036854775807)
          ORDER BY o.namespace, o.lane, o.id LIMIT 1) f
    UNION ALL
    SELECT (SELECT n.id FROM {table} n
            WHERE n.status IN (1, 2) AND n.lane IS NOT NULL
              AND (n.namespace, n.lane, n.id) > (p.namespace || '', p.lane || '', 9223372036854775807)
            ORDER BY n.namespace, n.lane, n.id LIMIT 1),
           l.nth + 1
    FROM l JOIN {table} p ON p.id = l.id
    WHERE l.nth < $3
)
SELECT p.namespace, p.lane, CASE WHEN p.status = 2 THEN p.id END
FROM l JOIN {table} p ON p.id = l.id
ORDER BY l.nth

-- name: unpark
UPDATE {table} SET status = 0 WHERE {free 1} AND status = 2

-- name: waiting_keys
-- Each branch has an index.
SELECT w.namespace, w.dedup_key, min(w.id)
FROM (SELECT namespace, dedup_key, id FROM {table} WHERE until_ms > 0
      UNION ALL
      SELECT namespace, dedup_key, id FROM {table} WHERE status IN (1, 2) AND lane IS NOT NULL) w
WHERE w.dedup_key IS NOT NULL
GROUP BY w.namespace, w.dedup_key
