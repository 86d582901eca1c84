-- The index of dependencies and children, and what the end of a job means for linked ones (acta-core: rules::follow).
--
-- A job that ends updates its own links and leaves notices. It locks no other job, so it never waits for one.

CREATE OR REPLACE FUNCTION acta._awaits_dependencies(of_job bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT d.wait = {FOR_DEPENDENCIES} FROM acta.details d WHERE d.job = of_job) IS TRUE;
END $$;

-- The job with this id, in any queue that has not been deleted.
CREATE OR REPLACE FUNCTION acta._peer(public_id text, number bigint)
RETURNS TABLE (job bigint, ns integer, attributes text, is_own boolean)
LANGUAGE sql STABLE AS $$
    SELECT j.* FROM (
        SELECT o.job, o.ns, o.attributes, o.xmin = pg_current_xact_id_if_assigned()::xid
        FROM acta.jobs o WHERE o.job = number AND o.id = public_id
        UNION ALL
        SELECT o.job, o.ns, o.attributes, false FROM acta.jobs o WHERE o.is_foreign AND o.id = public_id) j
    WHERE (SELECT n.path >= {FIRST_PATH} FROM acta.namespaces n WHERE n.ns = j.ns) LIMIT 1
$$;

-- Wakes the workers of these queues at the commit. A transaction that has notified cannot be prepared, so where the
-- server allows that, an application's transaction leaves the workers to their next poll.
CREATE OR REPLACE FUNCTION acta._wake(spaces integer[]) RETURNS void
LANGUAGE plpgsql STRICT AS $$
BEGIN
    IF current_setting('acta.format', true) <> '' OR current_setting('max_prepared_transactions') = '0' THEN
        PERFORM pg_notify('acta', n.path) FROM acta.namespaces n WHERE n.ns = ANY (spaces) AND n.path >= {FIRST_PATH};
    END IF;
END $$;

-- Indexes the links of these jobs, or only those of one step, and notifies the jobs.
--
-- Another transaction may be ending a source without seeing its new link. Such a link's notice names the source, whose
-- state is then read under a lock. `is_alone` says that there are no other writers.
CREATE OR REPLACE FUNCTION acta._index_links(of_jobs bigint[], of_step text, is_alone boolean) RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
BEGIN
    WITH wanted AS (
        SELECT j.job, j.ns, false AS is_child, a.position, a.id
        FROM unnest(of_jobs) i (job),
             LATERAL (SELECT o.job, o.ns, o.attributes FROM jobs o WHERE o.job = i.job LIMIT 1) j,
             json_array_elements_text(j.attributes::json -> 'after') WITH ORDINALITY a (id, position)
        WHERE of_step IS NULL
        UNION ALL
        SELECT t.job, t.ns, true, t.last - a.later, a.id
        FROM (SELECT i.job, (SELECT o.ns FROM standing o WHERE o.job = i.job), v -> 'ids' AS ids,
                     v -> 'duplicates' AS duplicates, (v ->> 'children')::bigint AS last
              FROM unnest(of_jobs) i (job),
                   LATERAL (SELECT o.value::jsonb AS v FROM steps o
                            WHERE o.job = i.job AND o.name LIKE 'acta.spawn:%' AND o.name = coalesce(of_step, o.name)
                            OFFSET 0) s
              WHERE v -> 'detached' = 'false' OFFSET 0) t,
             LATERAL (SELECT e.id, row_number() OVER (ORDER BY e.nth DESC) - 1 AS later
                      FROM jsonb_array_elements_text(t.ids) WITH ORDINALITY e (id, nth)
                      WHERE NOT t.duplicates @> to_jsonb(e.nth - 1)) a
    ), found AS (
        SELECT w.*, p.job AS source, p.ns AS source_ns, {LINK_STATUS} AS status, p.is_own OR is_alone AS is_certain
        FROM wanted w LEFT JOIN LATERAL _peer(w.id, _row_of(w.id)) p ON true
        LEFT JOIN LATERAL (SELECT o.state FROM standing o WHERE o.job = p.job LIMIT 1) s ON true
    ), saved AS (
        INSERT INTO links AS l (job, ns, is_child, position, source, source_ns, status, source_id)
        SELECT job, ns, is_child, position, source, source_ns, status, id FROM found ORDER BY job, is_child, position
        ON CONFLICT (job, is_child, position) DO UPDATE
        SET source = excluded.source, source_ns = excluded.source_ns, status = excluded.status
        WHERE l.status = {UNFINISHED} AND excluded.status <> {UNFINISHED}
    )
    INSERT INTO notices (ns, job, source)
    SELECT DISTINCT ns, job, CASE WHEN is_certain IS NOT TRUE AND status NOT IN ({SUCCEEDED}, {MISSING}) THEN source END
    FROM found WHERE of_step IS NULL;
END $$;

-- Indexes all links, at the end of a copy or in a repair.
CREATE OR REPLACE FUNCTION acta._index_all_links() RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    parents bigint[] := ARRAY(SELECT DISTINCT t.job FROM acta.steps t WHERE t.name LIKE 'acta.spawn:%');
BEGIN
    PERFORM acta._index_links(
        ARRAY(SELECT j.job FROM acta.jobs j WHERE j.attributes LIKE '%"after"%' UNION SELECT unnest(parents)),
        NULL, true);
    -- The copy may have come between the cancellation of a parent and that of its children.
    PERFORM acta._announce(parents, '{}');
END $$;

-- The jobs in `changed` have ended or were restarted, and those in `waiters` must be looked at. The caller has locked
-- both, and may know which are cancelled.
CREATE OR REPLACE FUNCTION acta._announce(changed bigint[], waiters bigint[], cancelled bigint[] DEFAULT NULL)
RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    spaces integer[];
BEGIN
    WITH updated AS (
        -- A join could be planned as a scan of all links, and the plan kept while they grow.
        UPDATE links l SET status = (SELECT {LINK_STATUS} FROM standing s WHERE s.job = l.source)
        WHERE l.source = ANY (changed)
        RETURNING l.ns, l.job, l.is_child
    ), notified AS (
        -- A parent whose last child has yet to start gets its notice, but its workers need not wake for it.
        SELECT u.ns, u.job, NOT u.is_child OR (
            SELECT s.state IN ({BLOCKED}, {READY}, {SCHEDULED}) FROM standing s WHERE s.job = (
                SELECT l.source FROM links l WHERE l.job = u.job AND l.is_child AND l.status = {UNFINISHED}
                ORDER BY l.position DESC LIMIT 1))
            IS NOT TRUE AS wakes
        FROM (SELECT DISTINCT * FROM updated) u
        UNION ALL
        SELECT l.source_ns, l.source, true FROM unnest(coalesce(cancelled, changed)) i (job),
               LATERAL (SELECT * FROM links o WHERE o.job = i.job AND o.is_child AND o.status = {UNFINISHED}
                          AND (SELECT s.state FROM standing s WHERE s.job = i.job) = {CANCELLED} OFFSET 0) l
        UNION ALL
        SELECT s.ns, s.job, false FROM standing s WHERE s.job = ANY (waiters)
    ), saved AS (
        INSERT INTO notices (ns, job) SELECT n.ns, n.job FROM notified n
    )
    SELECT array_agg(DISTINCT n.ns) INTO spaces FROM notified n WHERE n.wakes;
    PERFORM _wake(spaces) WHERE spaces IS NOT NULL;
END $$;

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

-- Decides about these jobs, which the caller has locked, and returns those that have changed.
CREATE OR REPLACE FUNCTION acta._decide(space acta.namespaces, of_jobs bigint[], now_ms bigint, OUT changed bigint[])
LANGUAGE plpgsql AS $$
DECLARE
    moves acta.transition[];
    released bigint[];
    asked bigint[];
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
            SELECT (SELECT j.id FROM acta.jobs j WHERE j.job = l.job) FROM acta.links l
            WHERE l.source = s.job AND l.is_child
              AND (SELECT o.state FROM acta.standing o WHERE o.job = l.job) = {CANCELLED}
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
               NULL, s.at, s.job, s.lane, s.flags, s.state,
               CASE WHEN s.exception IS NOT NULL THEN {CANCELLED} WHEN s.starts_at IS NULL THEN {READY}
                    ELSE {SCHEDULED} END,
               false, CASE WHEN s.exception IS NULL AND s.starts_at IS NOT NULL
                           THEN least(s.starts_at, s.expires_at) END,
               false, NULL, s.fence, s.claimed_by, CASE WHEN s.exception IS NOT NULL THEN 'cancelled' END,
               NULL, s.exception, NULL
           )::acta.transition) FILTER (WHERE NOT {IS_HELD} AND (s.exception IS NOT NULL OR s.state = {WAITING})),
           array_agg(s.job) FILTER (WHERE s.exception IS NULL),
           array_agg(s.job) FILTER (WHERE {IS_HELD}),
           array_agg(s.job)
    INTO moves, released, asked, changed FROM judged s WHERE s.exception IS NOT NULL OR s.is_over;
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
                SELECT l.job, l.position, {LINK_STATUS} AS status
                FROM unnest(notified, sources) i (job, source)
                CROSS JOIN LATERAL (
                    SELECT * FROM acta.links o
                    WHERE o.source = i.source AND NOT o.is_child AND o.job = i.job OFFSET 0) l
                LEFT JOIN LATERAL (SELECT o.state FROM acta.standing o WHERE o.job = i.source LIMIT 1) s ON true
                WHERE l.status <> {LINK_STATUS}
            LOOP
                UPDATE acta.links l SET status = stale.status
                WHERE l.job = stale.job AND NOT l.is_child AND l.position = stale.position;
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

-- Until when its workflow needs a finished job (acta-core: Rules::needed_until); null if it does not.
CREATE OR REPLACE FUNCTION acta._needed_until(of_job bigint, finished_at bigint, now_ms bigint) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
DECLARE
    recheck_at constant bigint := acta._recheck_at(finished_at, now_ms);
    for_waiters bigint;
BEGIN
    IF (SELECT true FROM acta.links l WHERE l.source = of_job LIMIT 1) THEN
        WITH RECURSIVE waiters (job, hops, has_ended, until) AS (
            SELECT of_job, 0, true, NULL::bigint
            UNION
            SELECT s.job, w.hops + 1, s.state > {SUCCEEDED},
                   CASE WHEN s.prune_at IS NULL THEN recheck_at ELSE greatest(s.prune_at, (
                       SELECT k.until
                       FROM acta.namespaces n,
                            acta._kept_until(s.finished_at, s.state, s.name, NULL, acta._queue_retention(n, false)) k
                       WHERE n.ns = s.ns)) END
            FROM waiters w, LATERAL (SELECT o.job FROM acta.links o WHERE o.source = w.job OFFSET 0) l,
                 LATERAL (SELECT * FROM acta.standing o WHERE o.job = l.job AND o.state <> {SUCCEEDED} LIMIT 1) s
            WHERE w.has_ended AND w.hops < {MAX_HOPS})
        SELECT max(w.until) INTO for_waiters FROM waiters w;
    END IF;
    RETURN greatest(for_waiters, (
        SELECT recheck_at FROM acta.links l WHERE l.job = of_job AND l.status = {UNFINISHED}
        ORDER BY l.is_child DESC, l.position DESC LIMIT 1));
END $$;

-- Removes the links of jobs that are being deleted.
CREATE OR REPLACE FUNCTION acta._unlink_jobs(of_jobs bigint[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM acta.links l WHERE l.job = ANY (of_jobs))
       OR EXISTS (SELECT FROM acta.links l WHERE l.source = ANY (of_jobs)) THEN
        -- The two ends of a link may be pruned at the same time, in different queues.
        PERFORM pg_advisory_xact_lock({LINK_LOCK}, 0);
        DELETE FROM acta.links l WHERE l.job = ANY (of_jobs);
        UPDATE acta.links l SET source = NULL, source_ns = NULL, status = {MISSING} WHERE l.source = ANY (of_jobs);
    END IF;
END $$;

-- Cuts the links between a queue that is being deleted and the others. The caller excludes all other writers.
CREATE OR REPLACE FUNCTION acta._unlink_queue(of_ns integer) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = on AS $$
DECLARE
    spaces integer[];
BEGIN
    WITH updated AS (
        UPDATE acta.links l SET source = NULL, source_ns = NULL, status = {MISSING}
        WHERE l.source_ns = of_ns AND l.ns <> of_ns
        RETURNING l.ns, l.job
    ), saved AS (
        INSERT INTO acta.notices (ns, job) SELECT DISTINCT u.ns, u.job FROM updated u RETURNING ns
    )
    SELECT array_agg(DISTINCT n.ns) INTO spaces FROM saved n;
    DELETE FROM acta.links l WHERE l.ns = of_ns AND l.source_ns <> of_ns;
    PERFORM acta._wake(spaces);
END $$;
