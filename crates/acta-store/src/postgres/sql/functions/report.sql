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
    SELECT array_agg(j.job), array_agg(EXISTS (SELECT FROM standing s WHERE s.job = j.job FOR UPDATE SKIP LOCKED)),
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
CREATE OR REPLACE FUNCTION acta._report(
    queue text, rows bigint[], ids text[], fences bigint[], robots text[], step_names text[], texts text[],
    now_ms bigint
) RETURNS TABLE (fault text, state smallint, fence bigint, holder text, nth bigint)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
#variable_conflict use_column
DECLARE
    space namespaces := _open(queue);
BEGIN
    rows := ARRAY(SELECT j.job FROM unnest(rows, ids) i (job, id)
                  LEFT JOIN LATERAL _find(space.ns, i.job, i.id) j ON true);
    -- Only held rows: a blocked one belongs to the transaction that has its lane.
    PERFORM FROM standing s WHERE s.job = ANY (rows) AND {IS_HELD} ORDER BY s.job FOR UPDATE;
    now_ms := _now(now_ms);
    RETURN QUERY
    WITH judged AS (
        SELECT i.nth, i.job, i.step, i.text, s.*, i.text IS NULL AND s.state = {CLAIMED} AS starts,
               coalesce(_fence_fault(s.fence, s.claimed_by, i.fence, i.robot), CASE
                   WHEN NOT {IS_HELD} THEN 'lost'
                   WHEN (SELECT count(*) FROM steps t
                         WHERE t.job = i.job AND t.name <> i.step AND (t.name LIKE {NOTES}) = (i.step LIKE {NOTES}))
                        >= CASE WHEN i.step LIKE {NOTES} THEN {MAX_NOTES} ELSE {MAX_STEPS} END
                   THEN CASE WHEN i.step LIKE {NOTES} THEN 'notes' ELSE 'steps' END END) AS fault
        FROM unnest(rows, fences, robots, step_names, texts) WITH ORDINALITY i (job, fence, robot, step, text, nth)
        LEFT JOIN LATERAL (
            SELECT o.ctid AS at, o.state, o.flags, o.fence, o.claimed_by FROM standing o
            WHERE o.job = i.job LIMIT 1) s ON true
    ), stepped AS (
        INSERT INTO steps (job, name, value) SELECT job, step, text FROM judged WHERE fault IS NULL AND step IS NOT NULL
        ON CONFLICT (job, name) DO NOTHING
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
    SELECT g.fault, g.state, g.fence, g.claimed_by, g.nth FROM judged g WHERE g.fault IS NOT NULL;
END $$;
