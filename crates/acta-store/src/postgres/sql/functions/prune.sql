-- Deletes jobs and all their data except their keys. `locked` saves a search, if the caller has locked their rows.
CREATE OR REPLACE FUNCTION acta._forget(of_jobs bigint[], locked tid[] DEFAULT NULL) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    used text[];
BEGIN
    IF locked IS NULL THEN
        DELETE FROM acta.standing s WHERE s.job = ANY (of_jobs);
    ELSE
        DELETE FROM acta.standing s WHERE s.ctid = ANY (locked);
    END IF;
    DELETE FROM acta.jobs j WHERE j.job = ANY (of_jobs);
    -- Only now, because the deletion may have waited for a transaction that has linked one of the jobs.
    used := acta._tables_used_by(of_jobs);
    IF used = '{}' THEN
        RETURN;
    END IF;
    IF 'links' = ANY (used) THEN
        PERFORM acta._unlink_jobs(of_jobs);
    END IF;
    IF 'details' = ANY (used) THEN
        DELETE FROM acta.details d WHERE d.job = ANY (of_jobs);
    END IF;
    IF 'events' = ANY (used) THEN
        DELETE FROM acta.events e WHERE e.job = ANY (of_jobs);
    END IF;
    IF 'steps' = ANY (used) THEN
        DELETE FROM acta.steps t WHERE t.job = ANY (of_jobs);
    END IF;
    IF 'metadata' = ANY (used) THEN
        DELETE FROM acta.metadata m WHERE m.job = ANY (of_jobs);
    END IF;
    IF 'others' = ANY (used) THEN
        DELETE FROM acta.signals g WHERE g.job = ANY (of_jobs);
        DELETE FROM acta.logs l WHERE l.job = ANY (of_jobs);
        DELETE FROM acta.streams t WHERE t.job = ANY (of_jobs);
        DELETE FROM acta.foreign_members m WHERE m.job = ANY (of_jobs);
        -- A purge deletes them, a few chunks at a time.
        UPDATE acta.attachments a SET job = NULL, expires_at = 0 WHERE a.job = ANY (of_jobs);
    END IF;
END $$;

-- The tables that may have rows of these jobs. One probe of their range replaces a search for each job, unless the
-- range is so wide that it could hold many dead index entries.
CREATE OR REPLACE FUNCTION acta._tables_used_by(of_jobs bigint[]) RETURNS text[]
LANGUAGE plpgsql AS $$
DECLARE
    low bigint;
    high bigint;
BEGIN
    SELECT min(j), max(j) INTO low, high FROM unnest(of_jobs) j;
    IF high - low > 100 * cardinality(of_jobs) THEN
        RETURN '{links,details,events,steps,metadata,others}';
    END IF;
    RETURN array_remove(ARRAY[
        CASE WHEN EXISTS (SELECT FROM acta.links WHERE job BETWEEN low AND high)
               OR EXISTS (SELECT FROM acta.links WHERE source BETWEEN low AND high) THEN 'links' END,
        CASE WHEN EXISTS (SELECT FROM acta.details WHERE job BETWEEN low AND high) THEN 'details' END,
        CASE WHEN EXISTS (SELECT FROM acta.events WHERE job BETWEEN low AND high) THEN 'events' END,
        CASE WHEN EXISTS (SELECT FROM acta.steps WHERE job BETWEEN low AND high) THEN 'steps' END,
        CASE WHEN EXISTS (SELECT FROM acta.metadata WHERE job BETWEEN low AND high) THEN 'metadata' END,
        CASE WHEN EXISTS (SELECT FROM acta.signals WHERE job BETWEEN low AND high)
               OR EXISTS (SELECT FROM acta.logs WHERE job BETWEEN low AND high)
               OR EXISTS (SELECT FROM acta.streams WHERE job BETWEEN low AND high)
               OR EXISTS (SELECT FROM acta.foreign_members WHERE job BETWEEN low AND high)
               OR EXISTS (SELECT FROM acta.attachments WHERE job BETWEEN low AND high) THEN 'others' END], NULL);
END $$;

-- The end of the retention of a finished job, by the current settings of its definition and its queue.
CREATE OR REPLACE FUNCTION acta._kept_until(finished_at bigint, state smallint, of_name integer, success_ms bigint,
                                            other_ms bigint)
RETURNS TABLE (until bigint)
LANGUAGE sql STABLE AS $$
    SELECT least({MAX_TIME}, finished_at + coalesce(
        ((SELECT jsonb_object_agg(n.number, n.retention_ms) FROM acta.names n WHERE n.retention_ms IS NOT NULL)
         ->> of_name::text)::bigint,
        CASE state WHEN {SUCCEEDED} THEN success_ms ELSE other_ms END))
$$;

-- A job that unfinished jobs need is looked at ever less often.
CREATE OR REPLACE FUNCTION acta._recheck_at(finished_at bigint, now_ms bigint) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT now_ms + least(greatest(now_ms - finished_at, 60000), 86400000)
$$;

-- Whether the next debounced job needs this one, which ended unclaimed, to find its unfinished predecessor's lane.
CREATE OR REPLACE FUNCTION acta._guides_next_successor(of_job bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    ended record;
BEGIN
    SELECT j.ns, j.lane, j.dedup_key INTO ended FROM acta.jobs j WHERE j.job = of_job;
    RETURN ended.lane IS NOT NULL AND acta._is_led_by(ended.ns, ended.lane, ended.dedup_key)
       AND EXISTS (SELECT FROM acta.keys k WHERE k.ns = ended.ns AND k.key = ended.dedup_key AND k.job = of_job);
END $$;

-- Whether the job is an open failure for which the user has set no retention (acta-core: Rules::stays_open).
CREATE OR REPLACE FUNCTION acta._stays_open(of_job bigint) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT CASE s.state
                       WHEN {FAILED} THEN (SELECT d.handled_in FROM acta.details d WHERE d.job = s.job) IS NULL
                       WHEN {CANCELLED} THEN
                           (SELECT acta._attributes(d.exception) ->> 'code' FROM acta.details d WHERE d.job = s.job)
                               = 'dependency-failed'
                           AND (SELECT true FROM acta.links l
                                WHERE l.job = s.job AND NOT l.is_child AND l.status > {SUCCEEDED} LIMIT 1) IS NULL
                   END
                   AND (SELECT n.retention_ms FROM acta.namespaces n WHERE n.ns = s.ns) IS NULL
                   AND (SELECT n.retention_ms FROM acta.names n WHERE n.number = s.name) IS NULL
            FROM acta.standing s WHERE s.job = of_job) IS TRUE;
END $$;

-- Whether the retry of such a failure would need the job (acta-core: Links::open_failures).
CREATE OR REPLACE FUNCTION acta._is_linked_to_open_failure(of_job bigint) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (
        WITH RECURSIVE linked (job, hops, is_dependency) AS (
            SELECT of_job, 0, false
            UNION
            SELECT n.job, w.hops + 1, n.is_dependency
            FROM linked w, LATERAL (
                SELECT l.job, false FROM acta.links l
                WHERE l.source = w.job AND NOT w.is_dependency
                  AND (SELECT s.state FROM acta.standing s WHERE s.job = l.job) > {SUCCEEDED}
                UNION ALL
                SELECT l.source, true FROM acta.links l
                WHERE l.job = w.job AND NOT l.is_child AND l.status > {SUCCEEDED} AND l.status < {MISSING}
            ) n (job, is_dependency)
            WHERE w.hops < {MAX_HOPS})
        SELECT FROM linked w WHERE w.hops > 0 AND acta._stays_open(w.job));
END $$;

-- Gives finished jobs, which the caller has locked, the current retention.
CREATE OR REPLACE FUNCTION acta._redate(space acta.namespaces, of_jobs bigint[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    success_ms bigint := acta._queue_retention(space, true);
    other_ms bigint := acta._queue_retention(space, false);
BEGIN
    UPDATE acta.standing s
    SET prune_at = (SELECT k.until FROM acta._kept_until(s.finished_at, s.state, s.name, success_ms, other_ms) k)
    WHERE s.job = ANY (of_jobs);
END $$;

-- Gives finished jobs the current retention, even if it is shorter than theirs.
CREATE OR REPLACE FUNCTION acta._apply_retention(queue text, rows bigint[], ids text[]) RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    space namespaces := _open(queue);
BEGIN
    -- The new dates may be below the watermark.
    UPDATE namespaces n SET marked_at = 0 WHERE n.ns = space.ns;
    rows := ARRAY(SELECT j.job FROM unnest(rows, ids) i (job, id), _find(space.ns, i.job, i.id) j);
    PERFORM _redate(space, ARRAY(
        SELECT s.job FROM standing s WHERE s.job = ANY (rows) AND s.prune_at IS NOT NULL ORDER BY s.job FOR UPDATE));
END $$;

-- Starts the expiry of the keys that the jobs in these rows own, and frees those whose retention has passed
-- (acta-core: QueueConfig::retention_of_key). `busy` are the jobs whose keys another transaction has locked.
CREATE OR REPLACE FUNCTION acta._leave_tombstones(space acta.namespaces, locked_jobs tid[], now_ms bigint,
                                                  OUT busy bigint[], OUT freed integer)
LANGUAGE plpgsql AS $$
DECLARE
    kept_ms bigint := coalesce(acta._span(space.policy ->> 'keyRetention'), {KEY_RETENTION});
    locked tid[];
    states smallint[];
    ends bigint[];
BEGIN
    WITH owned AS MATERIALIZED (
        SELECT s.job, s.state, s.finished_at, j.*, (
            SELECT k.ctid FROM acta.keys k WHERE k.ns = space.ns AND k.key = j.dedup_key AND k.id = j.id
            FOR UPDATE SKIP LOCKED) AS at
        FROM acta.standing s, LATERAL (
            SELECT o.id, o.dedup_key FROM acta.jobs o WHERE o.job = s.job AND o.dedup_key IS NOT NULL OFFSET 0) j
        WHERE s.ctid = ANY (locked_jobs)
    )
    SELECT array_agg(o.at), array_agg(o.state),
           array_agg(least({MAX_TIME}, o.finished_at + CASE
               WHEN o.dedup_key LIKE ANY ('{outbox:%,schedule:%}') THEN greatest(kept_ms, {KEY_RETENTION})
               ELSE kept_ms END)),
           array_agg(o.job) FILTER (WHERE o.at IS NULL AND (
               SELECT k.id FROM acta.keys k WHERE k.ns = space.ns AND k.key = o.dedup_key) = o.id)
    INTO locked, states, ends, busy FROM owned o;
    UPDATE acta.keys k SET state = t.state, expires_at = t.until, job = NULL
    FROM unnest(locked, states, ends) t (at, state, until) WHERE k.ctid = t.at AND t.until > now_ms;
    freed := 0;
    IF now_ms >= ANY (ends) THEN
        DELETE FROM acta.keys k USING unnest(locked, ends) t (at, until) WHERE k.ctid = t.at AND t.until <= now_ms;
        GET DIAGNOSTICS freed = ROW_COUNT;
    END IF;
END $$;

-- Locks up to `most` jobs whose dates have come since `since`, and returns those that can go. A job whose retention was
-- raised after it finished, or that other jobs need, gets a new date instead.
CREATE OR REPLACE FUNCTION acta._lock_prunable(space acta.namespaces, since bigint, most bigint, now_ms bigint)
RETURNS acta.prunable
LANGUAGE plpgsql AS $$
DECLARE
    success_ms constant bigint := acta._queue_retention(space, true);
    other_ms constant bigint := acta._queue_retention(space, false);
    -- An open transaction that has added dependents keeps their dependencies locked; see acta._hold_dependencies.
    is_alone constant boolean := pg_try_advisory_xact_lock({LINK_LOCK}, space.ns);
    has_links constant boolean := NOT is_alone OR (SELECT true FROM acta.links l ORDER BY l.job DESC LIMIT 1) IS TRUE;
    free bigint[];
    due record;
    jobs bigint[];
    rows tid[];
    counters integer[];
    keyed tid[];
    kept tid[];
    dates bigint[];
BEGIN
    -- In a statement of its own, so that the next one sees the links of a transaction that has just committed.
    IF NOT is_alone THEN
        free := ARRAY(
            SELECT j.job
            FROM (SELECT o.job FROM acta.standing o WHERE o.ns = space.ns AND o.prune_at BETWEEN since AND now_ms
                  ORDER BY o.prune_at, o.job) s,
                 LATERAL (SELECT o.job FROM acta.jobs o WHERE o.job = s.job FOR UPDATE SKIP LOCKED) j
            LIMIT most);
    END IF;
    FOR due IN
        SELECT s.ctid AS at, s.job, s.state + (s.flags & {BUSINESS}) AS counter, s.fence, s.finished_at, k.until,
               s.state, s.flags & ({KEY_KEPT} | {KEY_WHILE_LIVE}) <> 0 AS has_key
        FROM acta.standing s, acta._kept_until(s.finished_at, s.state, s.name, success_ms, other_ms) k
        WHERE s.ns = space.ns AND s.prune_at BETWEEN since AND now_ms AND (is_alone OR s.job = ANY (free))
        ORDER BY s.prune_at, s.job LIMIT most FOR UPDATE OF s SKIP LOCKED
    LOOP
        IF has_links OR due.fence = 0 OR due.state = {FAILED} THEN
            due.until := greatest(due.until,
                                  CASE WHEN has_links THEN acta._needed_until(due.job, due.finished_at, now_ms) END,
                                  CASE WHEN (due.fence = 0 AND due.has_key AND acta._guides_next_successor(due.job))
                                         OR ((due.state = {FAILED} OR (has_links AND due.state = {CANCELLED}))
                                             AND space.retention_ms IS NULL AND acta._stays_open(due.job))
                                         OR (has_links AND acta._is_linked_to_open_failure(due.job))
                                       THEN acta._recheck_at(due.finished_at, now_ms) END);
        END IF;
        IF due.until > now_ms THEN
            kept := kept || due.at;
            dates := dates || due.until;
            CONTINUE;
        ELSIF due.has_key THEN
            keyed := keyed || due.at;
        END IF;
        jobs := jobs || due.job;
        rows := rows || due.at;
        counters := counters || due.counter::integer;
    END LOOP;
    IF kept IS NOT NULL THEN
        UPDATE acta.standing s SET prune_at = k.until FROM unnest(kept, dates) k (at, until) WHERE s.ctid = k.at;
    END IF;
    RETURN ROW(jobs, rows, counters, keyed, kept IS NOT NULL)::acta.prunable;
END $$;

-- Deletes a limited number of jobs past their retention and of expired keys, and returns how many. Locked rows are
-- skipped until a later call, so the order of the locks does not matter.
CREATE OR REPLACE FUNCTION acta._prune(queue text, most bigint, now_ms bigint, OUT pruned integer, OUT freed integer)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    space constant namespaces := _open(queue);
    since bigint;
    due prunable;
    busy bigint[];
    expired integer;
BEGIN
    now_ms := _now(now_ms);
    since := _since(space.prune_from, space.marked_at, now_ms);
    FOR round IN 1 .. 10 LOOP
        due := _lock_prunable(space, since, most, now_ms);
        EXIT WHEN due.jobs IS NOT NULL OR NOT due.has_kept_some;
    END LOOP;
    freed := 0;
    IF due.keyed IS NOT NULL THEN
        SELECT * INTO busy, freed FROM _leave_tombstones(space, due.keyed, now_ms);
    END IF;
    IF busy IS NOT NULL THEN
        SELECT array_agg(i.job), array_agg(i.at), array_agg(i.counter) INTO due.jobs, due.rows, due.counters
        FROM unnest(due.jobs, due.rows, due.counters) i (job, at, counter) WHERE i.job <> ALL (busy);
    END IF;
    pruned := coalesce(cardinality(due.jobs), 0);
    IF pruned > 0 THEN
        PERFORM _count(space.ns, now_ms, due.counters, '{}');
        PERFORM _forget(due.jobs, due.rows);
    END IF;
    IF EXISTS (SELECT FROM keys e WHERE e.ns = space.ns AND e.expires_at BETWEEN since AND now_ms) THEN
        DELETE FROM keys k WHERE k.ctid = ANY (ARRAY(
            SELECT e.ctid FROM keys e WHERE e.ns = space.ns AND e.expires_at BETWEEN since AND now_ms
            ORDER BY e.expires_at, e.key LIMIT most FOR UPDATE SKIP LOCKED));
        GET DIAGNOSTICS expired = ROW_COUNT;
        freed := freed + expired;
    END IF;
    PERFORM _forget_vitals(space.ns, most, now_ms);
END $$;

-- Deletes up to `most` rows of each kind that a deleted queue has left, or else the queue's own row. Returns whether
-- more remains of any deleted queue, unless another process is purging.
CREATE OR REPLACE FUNCTION acta._purge(most integer) RETURNS boolean
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    gone integer := (SELECT n.ns FROM namespaces n WHERE n.path < {FIRST_PATH} LIMIT 1);
    found_jobs bigint[];
    found_lanes bigint[];
    has_deleted boolean;
BEGIN
    IF gone IS NULL OR NOT pg_try_advisory_xact_lock({LEDGER_LOCK}, 5) THEN
        RETURN false;
    END IF;
    PERFORM _begin(true);
    found_jobs := ARRAY(SELECT s.job FROM standing s WHERE s.attempts >= 0 AND s.ns = gone
                        ORDER BY s.state + (s.flags & {BUSINESS}) LIMIT most);
    PERFORM _forget(found_jobs);
    found_lanes := ARRAY(SELECT l.lane FROM lanes l WHERE l.ns = gone ORDER BY l.name LIMIT most FOR UPDATE);
    PERFORM _drop_lanes(found_lanes);
    WITH keys_gone AS (
        DELETE FROM keys WHERE ctid = ANY (ARRAY(SELECT ctid FROM keys WHERE ns = gone ORDER BY key LIMIT most))
        RETURNING 1
    ), events_gone AS (
        DELETE FROM events WHERE ctid = ANY (ARRAY(SELECT ctid FROM events WHERE ns = gone AND job IS NULL LIMIT most))
        RETURNING 1
    ), throttles_gone AS (
        DELETE FROM throttles WHERE ctid = ANY (ARRAY(SELECT ctid FROM throttles WHERE ns = gone LIMIT most))
        RETURNING 1
    )
    SELECT EXISTS (TABLE keys_gone UNION ALL TABLE events_gone UNION ALL TABLE throttles_gone) INTO has_deleted;
    IF found_jobs = '{}' AND found_lanes = '{}' AND NOT has_deleted THEN
        -- Maintenance locks these rows in another order.
        PERFORM pg_advisory_xact_lock({LEDGER_LOCK}, 3);
        DELETE FROM foreign_members WHERE ns = gone;
        DELETE FROM notices WHERE ns = gone;
        DELETE FROM lines WHERE ns = gone;
        DELETE FROM changes WHERE ns = gone;
        DELETE FROM counts WHERE ns = gone;
        DELETE FROM minutes WHERE ns = gone;
        DELETE FROM workers WHERE ns = gone;
        DELETE FROM namespaces WHERE ns = gone;
    END IF;
    RETURN EXISTS (SELECT FROM namespaces n WHERE n.path < {FIRST_PATH});
END $$;
