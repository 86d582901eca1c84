-- Acting on the notices that ended jobs leave for linked ones (acta-core: rules::follow).

-- Locks a notified job with its key and lane, if that needs no waiting.
--
-- The job stays locked even if it does not change. Of two transactions that end its last two sources, one therefore
-- either sees the other's commit or leaves its notice.
CREATE OR REPLACE FUNCTION acta._try_lock_notified(of_job bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    seen acta.standing;
BEGIN
    SELECT * INTO seen FROM acta.standing s WHERE s.job = of_job;
    IF NOT FOUND THEN
        RETURN true;
    ELSIF seen.arriving IS NOT NULL OR NOT acta._try_lock_to_end(seen) THEN
        RETURN false;
    END IF;
    PERFORM FROM acta.standing s WHERE s.job = of_job AND s.lane IS NOT DISTINCT FROM seen.lane AND s.arriving IS NULL
    FOR UPDATE SKIP LOCKED;
    RETURN FOUND;
END $$;

-- Keeps a job's state from changing, unless another transaction is changing it now.
CREATE OR REPLACE FUNCTION acta._try_lock_source(of_source bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM acta.standing s WHERE s.job = of_source FOR KEY SHARE SKIP LOCKED;
    RETURN FOUND OR NOT EXISTS (SELECT FROM acta.standing s WHERE s.job = of_source);
END $$;

-- What their links mean for these jobs: the moves to apply, the jobs whose waits are over, the held ones that are asked
-- to stop, and all that change.
CREATE OR REPLACE FUNCTION acta._judge_links(space acta.namespaces, of_jobs bigint[], now_ms bigint,
                                             OUT moves acta.move[], OUT released bigint[], OUT asked bigint[],
                                             OUT changed bigint[])
LANGUAGE plpgsql AS $$
BEGIN
    WITH judged AS (
        SELECT s.*,
               CASE WHEN p.id IS NOT NULL
                   THEN acta._system_exception('parent-cancelled', 'cancelled: its parent ' || p.id || ' was cancelled')
                   ELSE acta._system_exception(
                       'dependency-failed',
                       'cancelled: its dependency ' || f.source_id
                       || CASE f.status WHEN {FAILED} THEN ' failed' WHEN {CANCELLED} THEN ' was cancelled'
                                        ELSE ' no longer exists' END)
               END AS exception,
               CASE WHEN s.wait = {FOR_DEPENDENCIES} OR (s.wait IN {FOR_CHILDREN} AND s.state = {WAITING}) THEN (
                   SELECT false FROM acta.links l
                   WHERE l.job = s.job AND l.is_child = (s.wait IN {FOR_CHILDREN}) AND l.status = {UNFINISHED}
                   ORDER BY l.position DESC LIMIT 1) IS NULL END AS is_over,
               CASE WHEN s.wait = {FOR_DEPENDENCIES} AND s.run_at > now_ms THEN s.run_at END AS starts_at
        FROM unnest(of_jobs) i (job)
        CROSS JOIN LATERAL (
            SELECT o.ctid AS at, o.*, (SELECT d.wait FROM acta.details d WHERE d.job = o.job) FROM acta.standing o
            WHERE o.job = i.job AND o.state < {SUCCEEDED} AND o.flags & {CANCEL_REQUESTED} = 0 LIMIT 1) s
        LEFT JOIN LATERAL (
            SELECT (SELECT j.id FROM acta.jobs j WHERE j.job = l.job) FROM acta._cancelled_parent(s.job) l
            LIMIT 1) p ON true
        LEFT JOIN LATERAL (
            SELECT l.source_id, l.status FROM acta.links l
            WHERE s.wait = {FOR_DEPENDENCIES} AND l.job = s.job AND NOT l.is_child AND l.status > {SUCCEEDED}
              AND (SELECT j.attributes::json ->> 'always' FROM acta.jobs j WHERE j.job = s.job) IS DISTINCT FROM 'true'
            ORDER BY l.position LIMIT 1) f ON true
        -- Under a hold, a job in a lane goes on waiting for a dependency that has not succeeded.
        WHERE (p.id IS NULL AND f.status IS NOT NULL AND s.lane IS NOT NULL
               AND space.policy ->> 'onLaneFailure' = 'hold') IS NOT TRUE
    )
    SELECT array_agg(ROW(
               s.job, s.at, s.flags, s.state, s.fence, s.claimed_at, s.claimed_by, s.lane,
               CASE WHEN s.exception IS NOT NULL THEN {CANCELLED} WHEN s.starts_at IS NULL THEN {READY}
                    ELSE {SCHEDULED} END,
               NULL, NULL, NULL, CASE WHEN s.exception IS NOT NULL THEN 'cancelled' END, s.exception, NULL,
               CASE WHEN s.exception IS NULL AND s.starts_at IS NOT NULL THEN least(s.starts_at, s.expires_at) END,
               false, false, false
           )::acta.move) FILTER (WHERE NOT {IS_HELD} AND (s.exception IS NOT NULL OR s.state = {WAITING})),
           array_agg(s.job) FILTER (WHERE s.exception IS NULL),
           array_agg(s.job) FILTER (WHERE {IS_HELD}),
           array_agg(s.job)
    INTO moves, released, asked, changed FROM judged s WHERE s.exception IS NOT NULL OR s.is_over;
END $$;

-- Decides about these jobs, which the caller has locked, and returns those that have changed.
CREATE OR REPLACE FUNCTION acta._decide(space acta.namespaces, of_jobs bigint[], now_ms bigint, OUT changed bigint[])
LANGUAGE plpgsql AS $$
DECLARE
    moves acta.move[];
    released bigint[];
    asked bigint[];
BEGIN
    SELECT * INTO moves, released, asked, changed FROM acta._judge_links(space, of_jobs, now_ms);
    IF asked IS NOT NULL THEN
        WITH marked AS (
            UPDATE acta.standing s SET flags = s.flags | {CANCEL_REQUESTED} WHERE s.job = ANY (asked)
            RETURNING s.job, s.fence
        )
        INSERT INTO acta.events (ns, job, at, kind, fence)
        SELECT space.ns, m.job, now_ms, 'cancel-requested', m.fence FROM marked m;
    END IF;
    -- A cancelled head may promote a released job, which must not wait again. The others' rows must not move before
    -- acta._apply.
    IF released IS NOT NULL THEN
        UPDATE acta.details d SET wait = NULL WHERE d.job = ANY (released);
    END IF;
    IF moves IS NOT NULL THEN
        PERFORM acta._apply(space, moves, now_ms);
    END IF;
    IF released IS NOT NULL THEN
        PERFORM acta._drop_empty_details(released);
    END IF;
    -- A claim takes one job itself.
    IF cardinality(changed) > 1 OR released IS NULL THEN
        PERFORM acta._wake(ARRAY[space.ns]) WHERE changed IS NOT NULL;
    END IF;
END $$;

-- Acts on a queue's notices, and returns the jobs that have changed. With `in_rounds` it stops after a limited number,
-- and says whether more may remain. It never waits for a lock.
CREATE OR REPLACE FUNCTION acta._follow(space acta.namespaces, now_ms bigint, in_rounds boolean,
                                        OUT changed bigint[], OUT has_more boolean)
LANGUAGE plpgsql AS $$
DECLARE
    budget integer := {MAX_DUE};
    rounds integer := 0;
    notified bigint[];
    sources bigint[];
    decided bigint[];
    busy bigint[] := '{}';
    newly_busy bigint[];
    examined integer;
    stale record;
BEGIN
    changed := '{}';
    LOOP
        WITH seen AS MATERIALIZED (
            SELECT o.ctid AS at, o.job, o.source FROM acta.notices o
            WHERE o.ns = space.ns AND (o.source = ANY (busy)) IS NOT TRUE
            ORDER BY o.job LIMIT budget FOR UPDATE SKIP LOCKED
        ), unreadable AS MATERIALIZED (
            SELECT d.source FROM (SELECT DISTINCT e.source FROM seen e WHERE e.source IS NOT NULL OFFSET 0) d
            WHERE NOT acta._try_lock_source(d.source)
        ), taken AS (
            DELETE FROM acta.notices n WHERE n.ctid = ANY (ARRAY(
                SELECT unnest(g.rows)
                FROM (SELECT e.job, array_agg(e.at) AS rows FROM seen e
                      WHERE (e.source IN (TABLE unreadable)) IS NOT TRUE GROUP BY e.job OFFSET 0) g
                WHERE acta._try_lock_notified(g.job)))
            RETURNING n.job, n.source)
        SELECT array_agg(t.job), array_agg(t.source), (SELECT count(*) FROM seen), ARRAY(TABLE unreadable)
        INTO notified, sources, examined, newly_busy FROM taken t;
        busy := busy || newly_busy;
        CONTINUE WHEN notified IS NULL AND examined = budget AND newly_busy <> '{}';
        has_more := notified IS NOT NULL;
        EXIT WHEN NOT has_more;
        IF array_remove(sources, NULL) <> '{}' THEN
            FOR stale IN
                SELECT l.job, l.is_child, l.position, {LINK_STATUS} AS status
                FROM unnest(notified, sources) i (job, source)
                CROSS JOIN LATERAL (
                    SELECT * FROM acta.links o
                    WHERE o.source = i.source AND o.is_child = ANY ('{f,t}') AND o.job = i.job OFFSET 0) l
                LEFT JOIN LATERAL (SELECT o.state FROM acta.standing o WHERE o.job = i.source LIMIT 1) s ON true
                WHERE l.status <> {LINK_STATUS}
            LOOP
                UPDATE acta.links l SET status = stale.status
                WHERE l.job = stale.job AND l.is_child = stale.is_child AND l.position = stale.position;
            END LOOP;
        END IF;
        decided := acta._decide(space, ARRAY(SELECT DISTINCT unnest(notified) ORDER BY 1), now_ms);
        changed := changed || decided;
        has_more := examined = budget OR decided IS NOT NULL;
        IF in_rounds THEN
            budget := budget - cardinality(notified);
            rounds := rounds + 1;
        END IF;
        EXIT WHEN NOT has_more OR budget = 0 OR rounds = 100;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION acta._notified_queues() RETURNS SETOF text
LANGUAGE sql STABLE {INDEX_PLANS} AS $$
    SELECT q.path FROM acta.namespaces q
    WHERE q.path >= {FIRST_PATH} AND (SELECT true FROM acta.notices n WHERE n.ns = q.ns ORDER BY n.job LIMIT 1)
    ORDER BY q.path
$$;
