-- Queues and job definitions.

-- name: add_name
INSERT INTO acta.names (name) VALUES ($1) ON CONFLICT DO NOTHING

-- name: add_namespace
SELECT ns, path, lease_ms, retention_ms, paused FROM acta._ensure_namespace($1)

-- name: last_hold
SELECT job, at, kind, lane, fence, actor, reason, run_at, exception
FROM acta.events
WHERE ns = $1 AND lane IS NOT DISTINCT FROM $2 AND job IS NULL AND kind IN ('paused', 'resumed')
ORDER BY event DESC
LIMIT 1

-- name: name
SELECT name, is_defined, lane, priority, max_attempts, retryable, backoff, lease_ms, retention_ms, timeout_ms
FROM acta.names
WHERE lower(name) = lower($1 COLLATE "C")

-- name: definitions
-- Like any write, it refuses a closed ledger, and waits until the standbys have what it finds.
SELECT n.name, coalesce(n.is_defined, false), n.lane, n.priority, n.max_attempts, n.retryable, n.backoff, n.lease_ms,
       n.retention_ms, n.timeout_ms
FROM unnest($1) WITH ORDINALITY i (name, nth)
LEFT JOIN LATERAL (SELECT * FROM acta.names o WHERE lower(o.name) = lower(i.name COLLATE "C") LIMIT 1) n ON true
WHERE (SELECT acta._begin(true)::text || acta._await_standbys()::text) IS NOT NULL
ORDER BY i.nth

-- name: names
SELECT name, is_defined, lane, priority, max_attempts, retryable, backoff, lease_ms, retention_ms, timeout_ms
FROM acta.names
ORDER BY number

-- name: namespace
SELECT ns, path, lease_ms, retention_ms, paused FROM acta.namespaces WHERE lower(path) = lower($1 COLLATE "C")

-- name: existing
SELECT coalesce((SELECT true FROM acta.namespaces n WHERE n.path = q.path COLLATE "C"), false)
FROM unnest($1) WITH ORDINALITY q (path, nth) ORDER BY q.nth

-- name: configs
SELECT n.lease_ms, n.retention_ms, coalesce(n.policy::text, '{}'), coalesce(n.path = q.path, true)
FROM unnest($1) WITH ORDINALITY q (path, nth)
LEFT JOIN LATERAL (SELECT * FROM acta.namespaces o WHERE lower(o.path) = lower(q.path COLLATE "C") LIMIT 1) n ON true
ORDER BY q.nth

-- name: context
-- A queue, with what else most rules read.
SELECT n.ns, n.path, n.lease_ms, n.retention_ms, n.paused, n.policy::text, acta._now(NULL)
FROM acta.namespaces n WHERE lower(n.path) = lower($1 COLLATE "C")

-- name: namespaces
SELECT ns, path, lease_ms, retention_ms, paused FROM acta.namespaces
WHERE path >= {FIRST_PATH} ORDER BY lower(path) COLLATE "C"

-- name: numbers
SELECT acta._numbers($1)

-- name: save_definition
UPDATE acta.names
SET is_defined = true, lane = $2, priority = $3, max_attempts = $4, retryable = $5, backoff = $6, lease_ms = $7,
    retention_ms = $8, timeout_ms = $9
WHERE name = $1

-- name: save_namespace_paused
UPDATE acta.namespaces SET paused = $2 WHERE ns = $1

-- name: save_settings
UPDATE acta.namespaces SET lease_ms = $2, retention_ms = $3 WHERE ns = $1

-- name: policy
SELECT policy::text FROM acta.namespaces WHERE path = $1

-- name: policies
SELECT coalesce((SELECT policy::text FROM acta.namespaces WHERE path = q.path COLLATE "C"), '{}')
FROM unnest($1) WITH ORDINALITY q (path, nth) ORDER BY q.nth

-- name: queue_holds
-- The latest pause or resume of each of these queues.
SELECT e.*, q.ns FROM unnest($1) q (ns), LATERAL (
    SELECT job, at, kind, lane, fence, actor, reason, run_at, exception FROM acta.events
    WHERE ns = q.ns AND lane IS NULL AND job IS NULL AND kind IN ('paused', 'resumed')
    ORDER BY lane DESC, event DESC LIMIT 1) e

-- name: lock_namespace
SELECT FROM acta.namespaces WHERE ns = $1 FOR NO KEY UPDATE

-- name: save_policy
UPDATE acta.namespaces SET policy = $2::jsonb WHERE ns = $1

-- name: mark_deleted
UPDATE acta.namespaces SET path = '/' || ns WHERE ns = $1
