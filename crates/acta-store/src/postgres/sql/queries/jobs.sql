-- Jobs with their details, history, signals and steps.

-- name: begin
SELECT acta._begin(true)

-- name: delete_detail
DELETE FROM acta.details WHERE job = $1

-- name: delete_signals
DELETE FROM acta.signals WHERE job = $1

-- name: delete_steps
DELETE FROM acta.steps WHERE job = $1

-- name: detail
SELECT wait, progress, started_at, output, exception FROM acta.details WHERE job = $1

-- name: enqueue
SELECT array_send(acta._add($1, true, $2, $3, $4, $5))

-- name: enqueue_request
SELECT array_send(acta._add_request($1, $2, $3, $4, $5, $6, $7, $8))

-- name: enqueue_many
SELECT id, created, state, payload_differs FROM acta.enqueue_many($1, $2::text::json)

-- name: find
SELECT {STATE}, j.id
FROM acta.standing s JOIN acta.jobs j ON j.job = s.job
WHERE s.job = $1 AND j.id = $2 AND s.ns = $3

-- name: find_foreign
SELECT {STATE}, j.id
FROM acta.jobs j JOIN acta.standing s ON s.job = j.job
WHERE j.is_foreign AND j.id = $1 AND s.ns = $2

-- name: forget
SELECT acta._forget(ARRAY[$1::bigint])

-- name: heartbeat
SELECT fault, state, fence, holder, lease_expires_at, cancel_requested
FROM acta._heartbeat($1, $2, $3, $4, $5, $6, $7)

-- name: heartbeat_of
SELECT fault, state, fence, holder, lease_expires_at, cancel_requested
FROM acta._heartbeat_of($8::text::json, $1, $2, $3, $4, $5, $6, $7)

-- name: history
SELECT job, at, kind, lane, fence, actor, reason, run_at, exception
FROM acta.events
WHERE job = $1
ORDER BY event

-- name: hold_jobs
SELECT acta._lock_for_action($1, $2, $3, $4, $5), n.keys, n.lanes
-- The keys and the lanes of the jobs cannot be found any more once a job is erased.
FROM (SELECT array_remove(array_agg(j.dedup_key), NULL) AS keys, array_remove(array_agg(j.lane), NULL) AS lanes
      FROM unnest($2::bigint[], $3::text[]) i (job, id), acta._find($6, i.job, i.id) j) n

-- name: identity
SELECT j.id, j.name, j.lane, j.key, j.dedup_key, CASE WHEN $2 THEN j.payload ELSE 'null' END, j.created_at,
       j.backoff, j.lease_ms, j.traceparent, j.attributes
FROM acta.jobs j
WHERE j.job = $1

-- name: insert_job
INSERT INTO acta.jobs (job, ns, id, is_foreign, name, lane, key, dedup_key, payload, created_at, backoff, lease_ms,
                       traceparent, attributes)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14)

-- name: insert_standing
INSERT INTO acta.standing (job, ns, name, state, place, priority, lane, flags, attempts, max_attempts, fence,
                           lost_leases, run_at, expires_at, wait_until, lease_expires_at, claimed_by, claimed_at,
                           finished_at, retention_ms, prune_at, settled, settled_run_at, due_at)
VALUES ($1, $2, coalesce((SELECT n.number FROM acta.names n WHERE n.name = $3), 0), $4, $5, $6, $7, $8, $9, $10, $11,
        $12, $13, $14, $15, $16, $17, $18, $19, $20, $21, $22, $23, $24)

-- name: last_number
SELECT CASE WHEN is_called THEN last_value ELSE 0 END FROM acta.numbers

-- name: let_go
SELECT acta._let_go($1, $2, $3)

-- name: let_go_of_erased
WITH keys_gone AS (DELETE FROM acta.keys k WHERE k.ns = $1 AND k.key = ANY ($2::text[]) AND k.id = '')
SELECT acta._drop_unused_lanes($1, $3)

-- name: locate
SELECT n.path, j.job FROM acta.jobs j JOIN acta.namespaces n ON n.ns = j.ns
WHERE j.job = $1 AND j.id = $2 AND n.path >= {FIRST_PATH}

-- name: locate_foreign
SELECT n.path, j.job FROM acta.jobs j JOIN acta.namespaces n ON n.ns = j.ns
WHERE j.is_foreign AND j.id = $1 AND n.path >= {FIRST_PATH}

-- name: next_number
SELECT nextval('acta.numbers')

-- name: notify
-- A notification need not survive a crash.
SELECT set_config('synchronous_commit', 'off', true), pg_notify('acta', p) FROM unnest($1::text[]) p

-- name: now
SELECT acta._now(NULL)

-- name: pop_signal
DELETE FROM acta.signals
WHERE signal = (SELECT min(g.signal) FROM acta.signals g WHERE g.job = $1 AND g.name = $2)
RETURNING payload

-- name: prunable
SELECT {STATE}
FROM acta.standing s
WHERE s.ns = $1 AND s.prune_at <= $2
ORDER BY s.prune_at, s.job
LIMIT $3

-- name: apply_retention
SELECT acta._apply_retention($1, $2, $3)

-- name: prune
SELECT pruned, freed FROM acta._prune($1, $2, $3)

-- name: push_signal
INSERT INTO acta.signals (job, name, payload) VALUES ($1, $2, $3)

-- name: record
INSERT INTO acta.events (ns, job, at, kind, lane, fence, actor, reason, run_at, exception)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)

-- name: save
-- Clears the FRESH flag: the job may now be below its watermark, so claims must find it in `standing_late`, in
-- generation 0. A job that is not held is unparked, since the limits may change before it is a candidate again.
UPDATE acta.standing
SET state = $2, place = $3, priority = $4, lane = $5, flags = $6, attempts = $7, max_attempts = $8, fence = $9,
    lost_leases = $10, run_at = $11, expires_at = $12, wait_until = $13, lease_expires_at = $14, claimed_by = $15,
    claimed_at = $16, finished_at = $17, retention_ms = $18, prune_at = $19, settled = $20, settled_run_at = $21,
    due_at = $22, generation = 0, arriving = CASE WHEN $2 >= {SUCCEEDED} THEN NULL ELSE arriving END,
    limit_key = CASE WHEN $2 IN ({CLAIMED}, {RUNNING}) THEN limit_key END
WHERE job = $1

-- name: save_detail
INSERT INTO acta.details (job, wait, progress, started_at, output, exception)
VALUES ($1, $2, $3, $4, $5, $6)
ON CONFLICT (job) DO UPDATE
SET wait = excluded.wait, progress = excluded.progress, started_at = excluded.started_at, output = excluded.output,
    exception = excluded.exception

-- name: save_step
INSERT INTO acta.steps (job, name, value) VALUES ($1, $2, $3)

-- name: settle
SELECT array_send(acta._end_claims($1, $2, $3, $4, $5))

-- name: report
SELECT * FROM acta._report($1, $2, $3, $4, $5, $6, $7, $8)

-- name: standing
SELECT {STATE}
FROM acta.standing s
WHERE s.job = $1

-- name: steps
SELECT name, value FROM acta.steps WHERE job = $1 ORDER BY step

-- name: step_names
SELECT name FROM acta.steps WHERE job = $1

-- name: maintain
SELECT acta._maintain($1, $2)

-- name: due_queues
SELECT acta._due_queues($1, $2)

-- name: purge
SELECT bool_or(has_more) FROM (VALUES (acta._purge($1)), (acta._purge_files($2, $3))) p (has_more)

-- name: save_payload
UPDATE acta.jobs SET payload = $2 WHERE job = $1

-- name: save_attribute
SELECT acta._save_attribute($1, $2, $3::jsonb)

-- name: index_handled
UPDATE acta.details SET handled_in = $2 WHERE job = $1

-- name: complete
-- In a caller's transaction. A refusal is a result and not an error, so that it does not abort the transaction.
SELECT fault, state, fence, holder
FROM unnest(acta._end_claims($1, ARRAY[
    ROW(acta._row_of($2), $2, $3::bigint, NULL, {SUCCESS}, $4::bigint, $5::text, NULL)::acta.settlement]))
