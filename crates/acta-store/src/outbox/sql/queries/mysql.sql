-- Queries for MySQL and MariaDB.

-- name: mysql/choose
SELECT c.id,
       (SELECT o.id FROM {table} o FORCE INDEX ({name}_lane)
        WHERE o.namespace = {queue of c} AND o.lane = c.lane AND o.status = 1 ORDER BY o.id LIMIT 1),
       (SELECT o.id FROM {table} o FORCE INDEX ({name}_lane)
        WHERE o.namespace = {queue of c} AND o.lane = c.lane AND o.status = 2 ORDER BY o.id LIMIT 1),
       c.namespace, c.lane
FROM (SELECT id, namespace, lane FROM {table} FORCE INDEX ({name}_status)
      WHERE status = 0 AND ($2 OR namespace NOT IN ($3)) ORDER BY id LIMIT $1) c
ORDER BY c.id

-- name: mysql/defer
UPDATE (SELECT id FROM {table} FORCE INDEX (PRIMARY) WHERE id {in 1} LIMIT 1000 FOR UPDATE SKIP LOCKED) free
STRAIGHT_JOIN {table} c FORCE INDEX (PRIMARY) ON c.id = free.id
SET c.namespace = {queue of c}, c.status = 1, c.until_ms = {now} + $3, c.refusals = c.refusals + 1, c.fault = $4
WHERE c.message = $2 AND c.status = 0

-- name: mysql/due
SELECT id FROM {table} FORCE INDEX ({name}_due) WHERE until_ms <= {now} ORDER BY until_ms LIMIT $1

-- name: mysql/heads
SELECT c.id FROM {table} c FORCE INDEX (PRIMARY)
WHERE c.id {in 1} AND c.status = 2
  AND NOT coalesce(c.id > (SELECT o.id FROM {table} o FORCE INDEX ({name}_lane)
                    WHERE o.namespace = c.namespace AND o.lane = c.lane AND o.status = 0 ORDER BY o.id LIMIT 1), FALSE)
  AND NOT coalesce(c.id > (SELECT o.id FROM {table} o FORCE INDEX ({name}_lane)
                    WHERE o.namespace = c.namespace AND o.lane = c.lane AND o.status = 1 ORDER BY o.id LIMIT 1), FALSE)
  AND NOT coalesce(c.id > (SELECT o.id FROM {table} o FORCE INDEX ({name}_lane)
                    WHERE o.namespace = c.namespace AND o.lane = c.lane AND o.status = 2 ORDER BY o.id LIMIT 1), FALSE)

-- name: mysql/is_parked
SELECT id FROM {table} FORCE INDEX ({name}_status) WHERE status = 2 LIMIT 1

-- name: mysql/park
UPDATE (SELECT id FROM {table} FORCE INDEX (PRIMARY) WHERE id {in 1} LIMIT 1000 FOR UPDATE SKIP LOCKED) free
STRAIGHT_JOIN {table} c FORCE INDEX (PRIMARY) ON c.id = free.id
SET c.namespace = {queue of c}, c.status = 2
WHERE c.status = 0 AND c.lane IS NOT NULL

-- name: mysql/parked
(SELECT id FROM {table} FORCE INDEX ({name}_lane)
 WHERE namespace = $1 AND lane = $2 AND status = 2 ORDER BY id LIMIT $3)

-- name: mysql/pending
SELECT id, message, namespace, name, payload, lane, dedup_key, options, refusals, staged_ms, requeued_ms
FROM {table} FORCE INDEX (PRIMARY)
WHERE id {in 1} AND status = 0
ORDER BY id

-- name: mysql/postpone
UPDATE (SELECT id FROM {table} FORCE INDEX (PRIMARY) WHERE id {in 1} LIMIT 1000 FOR UPDATE SKIP LOCKED) free
STRAIGHT_JOIN {table} c FORCE INDEX (PRIMARY) ON c.id = free.id
SET c.namespace = {queue of c}, c.status = 1, c.until_ms = {now} + $2
WHERE c.status = 0

-- name: mysql/quarantine
UPDATE (SELECT id FROM {table} FORCE INDEX (PRIMARY) WHERE id {in 1} LIMIT 1000 FOR UPDATE SKIP LOCKED) free
STRAIGHT_JOIN {table} c FORCE INDEX (PRIMARY) ON c.id = free.id
SET c.status = 3, c.until_ms = NULL, c.quarantined_ms = {now}, c.fault = $3
WHERE c.message = $2 AND c.status IN (0, 1, 2)

-- name: mysql/release
UPDATE (SELECT id FROM {table} FORCE INDEX (PRIMARY) WHERE id {in 1} LIMIT 1000 FOR UPDATE SKIP LOCKED) free
STRAIGHT_JOIN {table} c FORCE INDEX (PRIMARY) ON c.id = free.id
SET c.status = 0, c.until_ms = NULL
WHERE c.status = 1 AND c.until_ms <= {now}

-- name: mysql/remove
DELETE c
FROM (SELECT id FROM {table} FORCE INDEX (PRIMARY) WHERE id {in 1} LIMIT 1000 FOR UPDATE SKIP LOCKED) free
STRAIGHT_JOIN {table} c FORCE INDEX (PRIMARY) ON c.id = free.id
WHERE c.message {in 2}

-- name: mysql/sweep
SELECT l.namespace, l.lane,
       (SELECT p.id FROM {table} p FORCE INDEX ({name}_lane)
        WHERE p.namespace = l.namespace AND p.lane = l.lane AND p.status = 2 ORDER BY p.id LIMIT 1)
FROM (SELECT DISTINCT namespace, lane FROM {table} FORCE INDEX ({name}_lane)
      WHERE lane IS NOT NULL AND ((namespace = $1 AND lane > $2) OR namespace > $1)
      ORDER BY namespace, lane LIMIT $3) l
ORDER BY l.namespace, l.lane

-- name: mysql/unpark
UPDATE (SELECT id FROM {table} FORCE INDEX (PRIMARY) WHERE id {in 1} LIMIT 1000 FOR UPDATE SKIP LOCKED) free
STRAIGHT_JOIN {table} c FORCE INDEX (PRIMARY) ON c.id = free.id
SET c.status = 0
WHERE c.status = 2
