-- The rules' writes. Each takes an array for each column. An update repeats its join as `= ANY`, so that stale
-- statistics cannot turn it into a scan of the table.

-- name: insert_jobs
INSERT INTO acta.jobs (job, ns, id, is_foreign, name, lane, key, dedup_key, payload, created_at, backoff, lease_ms,
                       traceparent, attributes)
SELECT * FROM unnest($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14)

-- name: insert_states
INSERT INTO acta.standing (job, ns, name, {CELLS})
SELECT job, ns, coalesce((SELECT n.number FROM acta.names n WHERE n.name = u.name), 0), {CELLS}
FROM unnest($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, $19, $20, $21, $22, $23,
            $24) u (job, ns, name, {CELLS})

-- name: save_payloads
UPDATE acta.jobs j SET payload = u.payload FROM unnest($1, $2) u (job, payload)
WHERE j.job = u.job AND j.job = ANY ($1)

-- name: save_job_keys
UPDATE acta.jobs j SET key = u.key, dedup_key = u.dedup_key FROM unnest($1, $2, $3) u (job, key, dedup_key)
WHERE j.job = u.job AND j.job = ANY ($1)

-- name: save_attributes
SELECT acta._save_attribute(u.job, u.member, u.value::jsonb) FROM unnest($1, $2, $3) u (job, member, value)

-- name: save_states
-- Clears the FRESH flag: the job may now be below its watermark, so claims must find it in `standing_late`, in
-- generation 0. A job that is not held is unparked, since the limits may change before it is a candidate again.
UPDATE acta.standing s
SET ({CELLS}) = (SELECT {CELLS} FROM (SELECT u.*) c),
    generation = 0, arriving = CASE WHEN u.state >= {SUCCEEDED} THEN NULL ELSE s.arriving END,
    limit_key = CASE WHEN u.state IN ({CLAIMED}, {RUNNING}) THEN s.limit_key END
FROM unnest($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, $19, $20, $21, $22)
     u (job, {CELLS})
WHERE s.job = u.job AND s.job = ANY ($1)

-- name: save_details
-- A detail without any value is deleted.
WITH given AS (
    SELECT *, num_nonnulls(wait, progress, started_at, output, exception) = 0 AS is_empty
    FROM unnest($1, $2, $3, $4, $5, $6) u (job, wait, progress, started_at, output, exception)
), gone AS (
    DELETE FROM acta.details WHERE job = ANY (ARRAY(SELECT job FROM given WHERE is_empty))
)
INSERT INTO acta.details (job, wait, progress, started_at, output, exception)
SELECT job, wait, progress, started_at, output, exception FROM given WHERE NOT is_empty
ON CONFLICT (job) DO UPDATE
SET wait = excluded.wait, progress = excluded.progress, started_at = excluded.started_at, output = excluded.output,
    exception = excluded.exception

-- name: index_handled
UPDATE acta.details d SET handled_in = u.ns FROM unnest($1, $2) u (job, ns) WHERE d.job = u.job AND d.job = ANY ($1)

-- name: save_keys
-- A key without an id is deleted. All are of one queue.
WITH given AS (
    SELECT * FROM unnest($1, $2, $3, $4, $5, $6, $7) u (key, ns, id, state, digest, expires_at, job)
), gone AS (
    DELETE FROM acta.keys WHERE ns = $2[1] AND key = ANY (ARRAY(SELECT key FROM given WHERE id IS NULL))
)
INSERT INTO acta.keys (ns, key, id, state, digest, expires_at, job)
SELECT ns, key, id, state, digest, expires_at,
       CASE WHEN expires_at IS NULL THEN (SELECT j.job FROM acta._find(g.ns, g.job, g.id) j) END
FROM given g WHERE id IS NOT NULL
ON CONFLICT (ns, key) DO UPDATE
SET id = excluded.id, state = excluded.state, digest = excluded.digest, expires_at = excluded.expires_at,
    job = excluded.job

-- name: save_lanes
SELECT acta._save_lane(u.lane, u.live, u.paused) FROM unnest($1, $2, $3) u (lane, live, paused)

-- name: save_lane_holders
UPDATE acta.lanes l SET held_by = u.job FROM unnest($1, $2, $3) u (name, ns, job)
WHERE l.ns = $2[1] AND l.name = u.name AND l.name = ANY ($1)

-- name: remove_lanes
SELECT acta._drop_lanes($1)

-- name: delete_steps
WITH signals AS (DELETE FROM acta.signals WHERE job = ANY ($1)),
     children AS (DELETE FROM acta.links WHERE job = ANY ($1) AND is_child)
DELETE FROM acta.steps WHERE job = ANY ($1)

-- name: cut_steps
-- A row for each step. The third value is how many children its job keeps, or null for all.
WITH children AS (
    DELETE FROM acta.links l USING (SELECT DISTINCT * FROM unnest($1, $3)) c (job, kept)
    WHERE l.job = c.job AND l.is_child AND l.position > c.kept)
DELETE FROM acta.steps t USING unnest($1, $2) c (job, name) WHERE t.job = c.job AND t.name = c.name

-- name: push_signals
INSERT INTO acta.signals (job, name, payload) SELECT * FROM unnest($1, $2, $3)

-- name: save_steps
INSERT INTO acta.steps (job, name, value, fence, started_at, ended_at, step_kind, ordinal)
SELECT job, name, value, fence, started_at, ended_at, kind,
       counts[kind] + row_number() OVER (PARTITION BY job, kind ORDER BY nth)
FROM unnest($1, $2, $3, $4, $5, $6) WITH ORDINALITY u (job, name, value, fence, started_at, ended_at, nth)
JOIN (SELECT job, acta._step_counts(job) AS counts FROM unnest($1) job GROUP BY job) c USING (job),
     acta._step_kind(name) kind
ORDER BY nth

-- name: record
INSERT INTO acta.events (ns, job, at, kind, lane, fence, actor, reason, run_at, exception, claimed_at, was_due_at)
SELECT * FROM unnest($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12)

-- name: forget
SELECT acta._forget($1)
