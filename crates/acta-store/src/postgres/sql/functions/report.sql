-- What the holders of jobs send while they work.

-- Extends leases and returns one row each, in order. The fault 'busy' means that the row is locked: ask again.
CREATE OR REPLACE FUNCTION acta._heartbeat(
    queue text, rows bigint[], ids text[], fences bigint[], robots text[], lease bigint, now_ms bigint
) RETURNS TABLE (
    fault text, state smallint, fence bigint, holder text, lease_expires_at bigint, cancel_requested boolean
)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
#variable_conflict use_column
DECLARE
    space namespaces := _open(queue);
    locked boolean[];
    leases bigint[];
BEGIN
    -- The weaker lock spares the job's open transactions; see acta._hold_claim_of.
    SELECT array_agg(j.job),
           array_agg(EXISTS (SELECT FROM standing s WHERE s.job = j.job FOR NO KEY UPDATE SKIP LOCKED)),
           array_agg(coalesce(lease, j.lease_ms, (SELECT n.lease_ms FROM names n WHERE n.name = j.name),
                              _default_lease(space, j.name)))
    INTO rows, locked, leases
    FROM unnest(rows, ids) i (job, id) LEFT JOIN LATERAL _find(space.ns, i.job, i.id) j ON true;
    now_ms := _now(now_ms);
    RETURN QUERY
    WITH judged AS (
        SELECT i.nth, s.*, least({MAX_TIME}, now_ms + i.lease, {LEASE_LIMIT}) AS until,
               coalesce(_fence_fault(s.fence, s.claimed_by, i.fence, i.robot),
                        CASE WHEN NOT {IS_HELD} THEN 'lost' WHEN NOT i.is_locked THEN 'busy' END) AS fault
        FROM unnest(rows, fences, robots, locked, leases) WITH ORDINALITY i (job, fence, robot, is_locked, lease, nth)
        LEFT JOIN LATERAL (SELECT o.ctid AS at, o.* FROM standing o WHERE o.job = i.job LIMIT 1) s ON true
    ), extended AS (
        UPDATE standing s
        SET lease_expires_at = greatest(g.until, g.lease_expires_at), due_at = greatest(g.until, g.lease_expires_at),
            settled = coalesce(g.settled & ~CASE WHEN g.until > now_ms THEN {COUNTDOWN} ELSE 0 END, {TIMED_BY_LEDGER}),
            settled_run_at = now_ms
        FROM judged g WHERE s.ctid = g.at AND g.fault IS NULL
    )
    SELECT g.fault, g.state, g.fence, g.claimed_by, greatest(g.until, g.lease_expires_at),
           g.flags & {CANCEL_REQUESTED} <> 0
    FROM judged g ORDER BY g.nth;
END $$;

-- Records a start, a progress text or a step for each job, and returns the refused ones. A job may appear only once.
-- With `tells_cancels`, it also returns those that are being cancelled, without a fault.
CREATE OR REPLACE FUNCTION acta._take_reports(queue text, reports acta.report[], now_ms bigint,
                                              tells_cancels boolean DEFAULT false)
RETURNS TABLE (fault text, state smallint, fence bigint, holder text, nth bigint)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
#variable_conflict use_column
DECLARE
    space constant namespaces := _open(queue);
    rows constant bigint[] := ARRAY(
        SELECT j.job FROM unnest(reports) r LEFT JOIN LATERAL _find(space.ns, r.job, r.id) j ON true);
BEGIN
    -- Only held rows: a blocked one belongs to the transaction that has its lane.
    PERFORM FROM standing s WHERE s.job = ANY (rows) AND {IS_HELD} ORDER BY s.job FOR NO KEY UPDATE;
    now_ms := _now(now_ms);
    RETURN QUERY
    WITH judged AS (
        SELECT r.ordinality AS nth, r.step, r.text, r.started_at, s.*, c.counts,
               r.text IS NULL AND s.state = {CLAIMED} AS starts,
               least(greatest(coalesce(r.ended_at, now_ms), s.claimed_at), now_ms) AS ended_at,
               coalesce(_fence_fault(s.fence, s.claimed_by, r.fence, r.robot),
                        CASE WHEN NOT {IS_HELD} THEN 'lost' ELSE _room_fault(c.counts, r.step) END) AS fault
        FROM unnest(reports) WITH ORDINALITY r
        LEFT JOIN LATERAL (
            SELECT o.ctid AS at, o.job, o.state, o.flags, o.fence, o.claimed_by, o.claimed_at FROM standing o
            WHERE o.job = rows[r.ordinality] LIMIT 1) s ON true
        -- Only a new step has counts.
        LEFT JOIN LATERAL (
            SELECT _step_counts(s.job) AS counts
            WHERE r.step IS NOT NULL AND NOT EXISTS (SELECT FROM steps t WHERE t.job = s.job AND t.name = r.step)
            LIMIT 1) c ON true
    ), stepped AS (
        INSERT INTO steps (job, name, value, step_kind, ordinal, fence, started_at, ended_at)
        SELECT job, step, text, _step_kind(step), counts[_step_kind(step)] + 1, fence,
               CASE WHEN started_at IS NOT NULL THEN least(greatest(started_at, claimed_at), ended_at) END, ended_at
        FROM judged WHERE fault IS NULL AND counts IS NOT NULL
    ), changed AS (
        SELECT * FROM judged WHERE fault IS NULL AND step IS NULL AND (starts OR text IS NOT NULL)
    ), detailed AS (
        INSERT INTO details AS d (job, started_at, progress)
        SELECT job, CASE WHEN starts THEN now_ms END, text FROM changed
        ON CONFLICT (job) DO UPDATE
        SET started_at = coalesce(excluded.started_at, d.started_at), progress = coalesce(excluded.progress, d.progress)
    ), moved AS (
        UPDATE standing s
        SET state = CASE WHEN c.starts THEN {RUNNING} ELSE s.state END, flags = s.flags | {HAS_DETAILS}
        FROM changed c WHERE s.ctid = c.at AND (c.starts OR c.flags & {HAS_DETAILS} = 0)
    ), counted AS (
        INSERT INTO changes (ns, at, amounts)
        SELECT space.ns, now_ms, array_fill(0::bigint, ARRAY[{CLAIMED}]) || ARRAY[-count(*), count(*)]
        FROM changed WHERE starts HAVING count(*) > 0
    )
    SELECT g.fault, g.state, g.fence, g.claimed_by, g.nth FROM judged g
    WHERE g.fault IS NOT NULL OR (tells_cancels AND g.flags & {CANCEL_REQUESTED} <> 0);
END $$;
