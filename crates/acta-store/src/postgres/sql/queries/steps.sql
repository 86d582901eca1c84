-- Saved steps, and the pauses that a job's life includes.

-- name: steps
SELECT name, CASE WHEN $2 THEN value ELSE 'null' END, fence, started_at, ended_at
FROM acta.steps WHERE job = $1 ORDER BY step

-- name: step_names
SELECT job, coalesce(names, '{}')
FROM (SELECT i.job, t.names, sum(t.bytes) OVER (ORDER BY i.nth) - t.bytes AS before
      FROM unnest($1) WITH ORDINALITY i (job, nth), LATERAL (
          SELECT array_agg(name) AS names, coalesce(sum(octet_length(name)), 0) AS bytes
          FROM acta.steps WHERE job = i.job) t) t
WHERE before < {MAX_BYTES}

-- name: step_counts
SELECT job, acta._step_counts(job) FROM unnest($1) job

-- name: find_steps
SELECT t.name, t.value, t.step, t.ordinal
FROM unnest($2) n, LATERAL (SELECT * FROM acta.steps o WHERE o.job = $1 AND o.name = n LIMIT 1) t
UNION ALL
SELECT t.name, t.value, t.step, t.ordinal
FROM unnest($3) k, LATERAL (
    SELECT * FROM acta.steps o WHERE o.job = $1 AND o.step_kind = k AND o.step_kind >= 0
    ORDER BY o.ordinal DESC LIMIT 1) t

-- name: transactions
-- After a crash, an id that never reached the disk lies in the future, for which pg_xact_status raises an error.
SELECT CASE WHEN age(t.id::text::xid8::xid) > 0 THEN pg_xact_status(t.id::text::xid8) END
FROM unnest($1) WITH ORDINALITY t (id, nth) ORDER BY t.nth

-- name: pauses
SELECT e.job, e.at, e.kind, e.lane, e.fence, e.actor, e.reason, e.run_at, e.exception
FROM acta.jobs j JOIN acta.standing s ON s.job = j.job, LATERAL (
    (SELECT * FROM acta.events o
     WHERE o.ns = j.ns AND o.job IS NULL AND o.lane IS NULL AND o.at <= coalesce(s.finished_at, {MAX_TIME})
     ORDER BY o.lane DESC, o.event DESC LIMIT $2)
    UNION ALL
    (SELECT * FROM acta.events o
     WHERE o.ns = j.ns AND o.job IS NULL AND o.lane = j.lane COLLATE "default"
       AND o.at <= coalesce(s.finished_at, {MAX_TIME})
     ORDER BY o.event DESC LIMIT $2)) e
WHERE j.job = $1
ORDER BY e.lane NULLS FIRST, e.event

-- name: last_step_and_retry
SELECT l.step, l.retry FROM acta.standing s, acta._last_step_and_retry(s.job, s.fence) l WHERE s.job = $1

-- name: caller_step
-- A StepAction in a caller's transaction. A refused claim is a result.
SELECT c.fault, c.state, c.fence, c.holder, CASE
    WHEN c.fault IS NOT NULL THEN NULL
    WHEN $6::text = 'begin' THEN (acta.begin_step($1, $2, $3, $4)).value::text
    WHEN $6 = 'save' THEN (SELECT to_json(acta._step_transaction($2, $4))::text
                           FROM acta.save_step($1, $2, $3, $4, $5::text::json))
    WHEN $6 = 'find' THEN nullif(acta._has_step($1, $2, $3, $4), false)::text
    WHEN $6 = 'mark' THEN pg_current_xact_id()::text
    WHEN $6 = 'check' THEN nullif(pg_xact_status($5::text::xid8) IS DISTINCT FROM 'aborted', false)::text END
FROM acta._step_claim($1, $2, $3) c
