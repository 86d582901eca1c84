-- Concurrency and rate limits.

-- name: holders
SELECT w.* FROM acta.whole w
WHERE w.job = ANY (ARRAY(SELECT s.job FROM acta.standing s WHERE s.ns = $1 AND {HOLDS_SLOT}))

-- name: throttles
SELECT limit_key, until_us, interval_us FROM acta.throttles WHERE ns = $1 AND until_us > $2

-- name: lock_out_claims
SELECT pg_advisory_xact_lock({LEDGER_LOCK}, 1)

-- name: reset_limit_keys
-- Unparks all jobs, and counts the running ones against the new limits.
UPDATE acta.standing s
SET limit_key = CASE WHEN {IS_HELD} AND n.policy ? 'limits' THEN (
        SELECT acta._limit_key(n.policy -> 'limits', j.name, j.payload) FROM acta.jobs j WHERE j.job = s.job) END
FROM acta.namespaces n
WHERE n.ns = $1 AND s.ns = $1 AND ({IS_HELD} OR s.limit_key IS NOT NULL)
