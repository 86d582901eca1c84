-- Export, import and backup.

-- name: add_foreign
INSERT INTO acta.foreign_members (ns, job, name, value) VALUES ($1, $2, $3, $4)

-- name: close
-- Waits for all writes in progress, including those in applications' transactions.
SELECT pg_advisory_xact_lock({LEDGER_LOCK}, 1), pg_advisory_xact_lock({LEDGER_LOCK}, 2)

-- name: export_events
SELECT job, at, kind, lane, fence, actor, reason, run_at, exception, claimed_at, was_due_at
FROM acta.events WHERE ns = $1 ORDER BY event

-- name: export_foreign
SELECT job, name, value FROM acta.foreign_members WHERE ns = $1 ORDER BY member

-- name: export_jobs
-- Reads the whole namespace for a copy, so a full scan is intended.
SELECT w.* FROM acta.whole w WHERE w.ns = $1 ORDER BY w.job

-- name: export_keys
SELECT id, state, digest, expires_at, key FROM acta.keys WHERE ns = $1 AND id <> '' ORDER BY key

-- name: export_lanes
SELECT lane, name, live, paused FROM acta.sized_lanes WHERE ns = $1 AND (live > 0 OR paused) ORDER BY name

-- name: export_limits
-- The policy of each queue, with its throttles as three arrays.
SELECT n.path, n.policy::text, t.*
FROM acta.namespaces n, LATERAL (
    SELECT array_agg(limit_key), array_agg(until_us), array_agg(interval_us) FROM acta.throttles
    WHERE ns = n.ns AND until_us > 0) t
WHERE n.path >= {FIRST_PATH} AND n.policy <> '{}'

-- name: export_signals
SELECT g.job, g.name, g.payload FROM acta.signals g JOIN acta.standing s ON s.job = g.job
WHERE s.ns = $1 ORDER BY g.signal

-- name: export_steps
SELECT t.name, t.value, t.fence, t.started_at, t.ended_at, t.job
FROM acta.steps t JOIN acta.standing s ON s.job = t.job WHERE s.ns = $1 ORDER BY t.step

-- name: held
SELECT j.id, s.lease_expires_at
FROM acta.standing s JOIN acta.jobs j ON j.job = s.job
WHERE s.ns = $1 AND s.due_at > $2 AND s.lease_expires_at > $2
LIMIT 1

-- name: index_all_metadata
SELECT acta._index_metadata(array_agg(job)) FROM acta.jobs WHERE strpos(attributes, '"metadata"') > 0
GROUP BY job >> 16

-- name: is_used
SELECT EXISTS (SELECT 1 FROM acta.namespaces) OR EXISTS (SELECT 1 FROM acta.names)

-- name: openness
SELECT openness, acta._now(NULL) FROM acta.ledger

-- name: raise_last_number
SELECT setval('acta.numbers', greatest($1, 1), $1 > 0)

-- name: save_openness
UPDATE acta.ledger SET openness = $1, is_open = $2
