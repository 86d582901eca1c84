-- Jobs with their details, history, signals and steps.

-- name: delete_detail
DELETE FROM acta_details WHERE job = ?1

-- name: delete_signals
DELETE FROM acta_signals WHERE job = ?1

-- name: detail
SELECT wait, progress, started_at, CASE WHEN ?2 THEN output END, exception FROM acta_details WHERE job = ?1

-- name: find
SELECT {STATE}, j.id
FROM acta_standing s JOIN acta_jobs j ON j.job = s.job
WHERE s.job = ?1 AND s.ns = ?2

-- name: find_foreign
SELECT {STATE}
FROM acta_jobs j JOIN acta_standing s ON s.job = j.job
WHERE j.is_foreign = 1 AND j.id = ?1 AND s.ns = ?2

-- name: history
SELECT job, at, kind, lane, fence, actor, reason, run_at, exception, claimed_at, was_due_at
FROM acta_events
WHERE job = ?1
ORDER BY event

-- name: history_of_claim
SELECT job, at, kind, lane, fence, actor, reason, run_at, exception FROM acta_events
WHERE job = ?1 AND fence = ?2 ORDER BY event

-- name: hold_last_number
-- A no-op update that takes the database's write lock.
UPDATE acta_counters SET value = value WHERE ns = 0 AND counter = 0 RETURNING value

-- name: identity
SELECT j.id, j.name, j.lane, j.key, j.dedup_key, j.payload, j.created_at, j.backoff, j.lease_ms,
       j.traceparent, j.attributes
FROM acta_jobs j
WHERE j.job = ?1

-- name: insert_job
INSERT OR FAIL INTO acta_jobs (job, id, name, lane, key, dedup_key, created_at, backoff, lease_ms, traceparent,
                               is_foreign, ns, payload, attributes)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14)

-- name: insert_standing
-- A new job. The omitted columns take their defaults.
INSERT OR FAIL INTO acta_standing (state, place, priority, flags, max_attempts, run_at, expires_at, retention_ms,
                                   ready_place, due_at, expires_by, aside, head_of, blocked_in, job, ns, name)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15, ?16, ?17)

-- name: last_number
SELECT value FROM acta_counters WHERE ns = 0 AND counter = 0

-- name: locate
SELECT n.path, j.job FROM acta_jobs j CROSS JOIN acta_namespaces n ON n.ns = j.ns
WHERE j.job = ?1 AND j.id = ?2 AND {IS_PRESENT}

-- name: locate_foreign
SELECT n.path, j.job FROM acta_jobs j CROSS JOIN acta_namespaces n ON n.ns = j.ns
WHERE j.is_foreign = 1 AND j.id = ?1 AND {IS_PRESENT}

-- name: outline
SELECT j.id, j.name, j.lane, j.key, j.dedup_key, 'null', j.created_at, j.backoff, j.lease_ms,
       j.traceparent, j.attributes
FROM acta_jobs j
WHERE j.job = ?1

-- name: first_signal
SELECT name FROM acta_signals WHERE signal = (SELECT min(signal + 0) FROM acta_signals WHERE job = ?1)

-- name: signals
SELECT name, iif(?2, payload, 'null') FROM acta_signals WHERE job = ?1 ORDER BY signal + 0

-- name: pop_signal
DELETE FROM acta_signals
WHERE signal = (SELECT min(signal) FROM acta_signals WHERE job = ?1 AND name = ?2)
RETURNING payload

-- name: prunable
SELECT {STATE}
FROM acta_standing s INDEXED BY acta_prune
WHERE s.ns = ?1 AND s.prune_at IS NOT NULL AND s.prune_at <= ?2
ORDER BY s.prune_at, s.job
LIMIT ?3

-- name: push_signal
INSERT INTO acta_signals (job, name, payload) VALUES (?1, ?2, ?3)

-- name: record_signal
INSERT INTO acta_events (ns, job, at, kind, reason) VALUES (?1, ?2, ?3, 'signalled', ?4)

-- name: record
INSERT INTO acta_events (ns, job, at, kind, lane, fence, actor, reason, run_at, exception, claimed_at, was_due_at)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12)

-- name: save_detail
INSERT INTO acta_details (job, wait, progress, started_at, output, exception)
VALUES (?1, ?2, ?3, ?4, ?5, ?6)
ON CONFLICT (job) DO UPDATE
SET wait = excluded.wait, progress = excluded.progress, started_at = excluded.started_at, output = excluded.output,
    exception = excluded.exception

-- name: save_last_number
UPDATE acta_counters SET value = ?1 WHERE ns = 0 AND counter = 0

-- name: standing
SELECT {STATE}
FROM acta_standing s
WHERE s.job = ?1

-- name: state
SELECT s.state, s.job FROM acta_jobs j CROSS JOIN acta_standing s ON s.job = j.job
WHERE ((j.job = ?1 AND j.id = ?2) OR (j.is_foreign = 1 AND j.id = ?2)) AND +s.ns = ?3

-- name: save_identity
UPDATE acta_jobs SET payload = ?2, key = ?3, lease_ms = ?4, traceparent = ?5, backoff = ?6, attributes = ?7
WHERE job = ?1

-- name: save_job_keys
UPDATE acta_jobs SET key = ?2, dedup_key = ?3 WHERE job = ?1

-- name: save_payload
UPDATE acta_jobs SET payload = ?2 WHERE job = ?1

-- name: save_attribute
-- A null removes the member. Attributes of a later release stay.
UPDATE acta_jobs
SET attributes = nullif(json_patch(iif(json_valid(attributes), attributes, '{}'), json_object(?2, json(?3))), '{}')
WHERE job = ?1

-- name: index_handled
UPDATE acta_details SET handled_in = ?2 WHERE job = ?1

-- name: replace_standing
-- All columns of a job's state. Only a job that is held keeps its limit key.
UPDATE acta_standing
SET (state, place, priority, flags, attempts, max_attempts, fence, lost_leases, run_at, expires_at, wait_until,
     lease_expires_at, claimed_by, claimed_at, finished_at, retention_ms, prune_at, settled, settled_run_at,
     ready_place, due_at, expires_by, aside, head_of, blocked_in, unsuccessful)
    = (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13, ?14,
       ?15, ?16, ?17, ?18, ?19, ?20, ?21, ?22, ?23, ?24, ?25, ?26),
    limit_key = CASE WHEN ?12 IS NOT NULL THEN limit_key END
WHERE job = ?27
