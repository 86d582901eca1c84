-- Jobs with their details, history and signals.

-- name: begin
SELECT acta._begin(true)

-- name: details
-- This and the other reads for a list of rows stop at the byte budget.
SELECT job, wait, progress, started_at, output, exception
FROM (SELECT i.job, d.*, sum(d.bytes) OVER (ORDER BY i.nth) - d.bytes AS before
      FROM unnest($1) WITH ORDINALITY i (job, nth) LEFT JOIN LATERAL (
          SELECT wait, progress, started_at, output, exception,
                 coalesce(octet_length(output), 0) + coalesce(octet_length(exception), 0) AS bytes
          FROM acta.details WHERE job = i.job LIMIT 1) d ON true) d
WHERE coalesce(before, 0) < {MAX_BYTES}

-- name: enqueue
SELECT array_send(acta._add($1, true, $2, $3, $4, $5))

-- name: enqueue_request
SELECT array_send(acta._add_keyed($1, $2, $3, $4, $5, ROW($6, $7, $8)::acta.request_record, $9))

-- name: enqueue_requests
SELECT array_send(acta._add_requests($1, $2, $3, $4, $5, $6, $7, $8))

-- name: enqueue_and_claim
-- The claimed jobs, with the results of the add in the first row. The claim refers to `a`, so it runs second.
WITH a AS MATERIALIZED (
    SELECT CASE WHEN $5 IS NULL THEN acta._add($1, true, $2, $3, $4, false)
                ELSE acta._add_keyed($1, $2, $3, $4, $5, ROW($6, $7, $8)::acta.request_record, $9) END AS answers)
SELECT c.*, CASE WHEN coalesce(c.ordinality, 1) = 1 THEN array_send(a.answers) END
FROM a LEFT JOIN LATERAL acta._claim($1, ROW($10, $11, $12, $13, $14, a.answers IS NULL, true), $4, $15, $16, $17, $18)
    WITH ORDINALITY c ON true

-- name: enqueue_many
SELECT id, created, state, payload_differs FROM acta.enqueue_many($1, $2::text::json)

-- name: find
SELECT {STATE}, {OUTLINE}
FROM unnest($2, $3) WITH ORDINALITY i (job, id, nth), acta._find($1, i.job, i.id) j,
     LATERAL (SELECT * FROM acta.standing o WHERE o.job = j.job LIMIT 1) s
ORDER BY i.nth

-- name: heartbeat
SELECT fault, state, fence, holder, lease_expires_at, cancel_requested
FROM acta._heartbeat($1, $2, $3, $4, $5, $6, $7)

-- name: heartbeat_of
SELECT fault, state, fence, holder, lease_expires_at, cancel_requested
FROM acta._heartbeat_of($8::text::json, $1, $2, $3, $4, $5, $6, $7)

-- name: presences
-- Registers or removes workers, each given as `[queue, worker]`, in the order of their rows' locks. Returns the name of
-- each one's queue, which is null if that is missing. If the name differs by case, the worker is left out.
SELECT p.path FROM (
    SELECT q.nth, q.path, CASE WHEN q.path = q.item ->> 0 THEN (
        SELECT count(*) FROM acta._heartbeat_of((q.item ->> 1)::json, q.path, '{}', '{}', '{}', '{}', NULL, $3)) END
    FROM (SELECT i.nth, i.item::json, (SELECT n.path FROM acta.namespaces n
                                       WHERE lower(n.path) = lower((i.item::json ->> 0) COLLATE "C"))
          FROM unnest($1) WITH ORDINALITY i (item, nth) WHERE (SELECT acta._begin(true)::text) <> ''
          ORDER BY i.item COLLATE "C") q (nth, item, path)
    OFFSET 0) p
ORDER BY p.nth

-- name: history
SELECT job, at, kind, lane, fence, actor, reason, run_at, exception, claimed_at, was_due_at
FROM acta.events
WHERE job = $1
ORDER BY event

-- name: hold_jobs
SELECT acta._lock_for_action($1, $2, $3, $4, $5, $6), n.keys, n.lanes
-- The keys and the lanes of the jobs cannot be found any more once a job is erased or has another key.
FROM (SELECT array_remove(array_agg(j.dedup_key), NULL) AS keys, array_remove(array_agg(j.lane), NULL) AS lanes
      FROM unnest($2::bigint[], $3::text[]) i (job, id),
           acta._find((SELECT ns FROM acta.namespaces WHERE path = $1), i.job, i.id) j) n

-- name: identities
SELECT j.job, {IDENTITY}
FROM (SELECT o.*, sum(octet_length(o.payload)) OVER (ORDER BY i.nth) - octet_length(o.payload) AS _before
      FROM unnest($1) WITH ORDINALITY i (job, nth), LATERAL (SELECT * FROM acta.jobs WHERE job = i.job LIMIT 1) o) j
WHERE j._before < {MAX_BYTES}

-- name: outline
SELECT {OUTLINE} FROM acta.jobs j WHERE j.job = $1

-- name: last_number
SELECT CASE WHEN is_called THEN last_value ELSE 0 END FROM acta.numbers

-- name: let_go
SELECT acta._let_go($1, $2, $3)

-- name: let_go_of_named
WITH keys_gone AS (DELETE FROM acta.keys k WHERE k.ns = $1 AND k.key = ANY ($2::text[]) AND k.id = '')
SELECT acta._drop_unused_lanes($1, $3)

-- name: locate
SELECT l.path, l.job FROM {LOCATED} WHERE l.path IS NOT NULL

-- name: next_numbers
SELECT nextval('acta.numbers') FROM generate_series(1, $1)

-- name: notify
-- A notification need not survive a crash. The first, on the sender's own channel $2, says how many follow.
SELECT set_config('synchronous_commit', 'off', true), pg_notify(n.channel, n.payload)
FROM (SELECT $2, cardinality($1::text[])::text UNION ALL SELECT 'acta', unnest($1::text[])) n (channel, payload)

-- name: now
SELECT acta._now(NULL)

-- name: signals
SELECT g.name, CASE WHEN $2 THEN g.payload ELSE 'null' END FROM acta.signals g WHERE g.job = $1 ORDER BY g.signal + 0

-- name: pop_signals
DELETE FROM acta.signals
WHERE signal = ANY (ARRAY(
    SELECT f.signal
    FROM (SELECT g.signal, sum(octet_length(g.payload)) OVER (ORDER BY g.signal) - octet_length(g.payload) AS before
          FROM acta.signals g WHERE g.job = $1 AND g.name = $2 ORDER BY g.signal LIMIT $3) f
    WHERE f.before < $4))
RETURNING signal, payload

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

-- name: settle
SELECT s.frees_jobs, array_send(s.answers) FROM acta._settle_wave($1, $2, $3, $4, $5) s

-- name: report
SELECT * FROM acta._take_reports($1, $2, $3, true)

-- name: standing
SELECT {STATE}
FROM acta.standing s
WHERE s.job = $1

-- name: maintain
SELECT acta._maintain($1, $2)

-- name: due_queues
SELECT acta._due_queues($1, $2, $3)

-- name: purge
SELECT bool_or(has_more) FROM (VALUES (acta._purge($1)), (acta._purge_files($2, $3))) p (has_more)

-- name: signal
-- In a caller's transaction.
SELECT acta.signal($1, $2, $3, $4::text::json)

-- name: complete
-- In a caller's transaction. A refusal is a result and not an error, so that it does not abort the transaction.
SELECT fault, state, fence, holder
FROM unnest(acta._end_own_claims($1, ARRAY[
    ROW(acta._row_of($2), $2, $3::bigint, NULL, {SUCCESS}, $4::bigint, $5::text, NULL)::acta.settlement]))
