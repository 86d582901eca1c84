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

-- The oldest job that awaits this one as its child. The others are forks of that job.
CREATE OR REPLACE FUNCTION acta._parent_of(child bigint) RETURNS TABLE (job bigint)
LANGUAGE sql STABLE AS $$
    SELECT l.job FROM acta.links l WHERE l.source = child AND l.is_child ORDER BY l.job LIMIT 1
$$;

-- That job, if it and those forks are cancelled.
CREATE OR REPLACE FUNCTION acta._cancelled_parent(child bigint) RETURNS TABLE (job bigint)
LANGUAGE sql STABLE AS $$
    SELECT p.job FROM acta._parent_of(child) p
    WHERE (SELECT s.state FROM acta.standing s WHERE s.job = p.job) = {CANCELLED} AND (
        SELECT true FROM acta.links l
        WHERE l.source = child AND l.is_child
          AND (SELECT s.state FROM acta.standing s WHERE s.job = l.job) <> {CANCELLED} LIMIT 1) IS NULL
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
                   LATERAL (SELECT o.value::jsonb AS v FROM steps o WHERE o.job = i.job AND o.name = of_step
                            UNION ALL
                            SELECT o.value::jsonb FROM steps o
                            WHERE of_step IS NULL AND o.job = i.job AND o.name LIKE 'acta.spawn:%'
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
        ARRAY(SELECT j.job FROM acta.jobs j WHERE acta._attributes(j.attributes) ? 'after'
              UNION SELECT unnest(parents)),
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
