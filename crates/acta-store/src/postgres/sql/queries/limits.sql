-- Concurrency and rate limits.

-- name: slots
SELECT (SELECT j.id FROM acta.jobs j WHERE j.job = s.job), nullif(s.limit_key, '')
FROM acta.standing s WHERE s.ns = $1 AND {HOLDS_SLOT}

-- name: limit_keys
SELECT nullif(CASE WHEN {HOLDS_SLOT} OR ({IS_PARKED} AND s.limit_key NOT LIKE '~%') THEN s.limit_key ELSE (
    SELECT acta._limit_key($2::jsonb, j.name, j.payload) FROM acta.jobs j WHERE j.job = s.job) END, '')
FROM unnest($1) WITH ORDINALITY r (job, nth), LATERAL (SELECT * FROM acta.standing o WHERE o.job = r.job LIMIT 1) s
ORDER BY r.nth

-- name: costs
SELECT coalesce((SELECT acta._cost(j.attributes) FROM acta.jobs j WHERE j.job = r.job), 1)
FROM unnest($1) WITH ORDINALITY r (job, nth) ORDER BY r.nth

-- name: parked_groups
SELECT name, limit_key FROM acta._parked_groups($1, $2)

-- name: parked
-- A job that is parked for its turn gives its limit key too.
SELECT s.*, nullif(CASE WHEN g.limit_key NOT LIKE '~%' THEN g.limit_key ELSE (
    SELECT acta._limit_key((SELECT n.policy -> 'limits' FROM acta.namespaces n WHERE n.ns = $1), j.name, j.payload)
    FROM acta.jobs j WHERE j.job = p.job) END, '')
FROM unnest($2, $3, $4) g (name, limit_key, most), acta._parked($1, g.name, g.limit_key, g.most, $5) p,
     LATERAL (SELECT {STATE} FROM acta.standing s WHERE s.ctid = p.at LIMIT 1) s

-- name: throttles
SELECT limit_key, until_us, interval_us FROM acta.throttles WHERE ns = $1 AND until_us > $2

-- name: save_throttle
SELECT acta._save_throttle($1, $2, $3, $4)

-- name: remove_throttles
DELETE FROM acta.throttles WHERE ns = $1 AND until_us <= $2

-- name: lock_shared_limits
SELECT acta._lock_shared_limits((acta._open($1)).policy -> 'limits')

-- name: lock_out_claims
SELECT pg_advisory_xact_lock({LEDGER_LOCK}, 1)

-- name: lock_limits
-- Waits for the applications' transactions that have parked jobs; see acta._keep_limits.
SELECT pg_advisory_xact_lock({LIMITS_LOCK}, hashtext($1))

-- name: recount_slots
-- Counts the held jobs against the new limits.
UPDATE acta.standing s
SET limit_key = CASE WHEN n.policy ? 'limits' THEN (
        SELECT acta._limit_key(n.policy -> 'limits', j.name, j.payload) FROM acta.jobs j WHERE j.job = s.job) END
FROM acta.namespaces n
WHERE n.ns = $1 AND s.ns = $1 AND {HAS_LEASE}

-- name: unpark
SELECT FROM acta._unpark($1, {MAX_PARKED})
