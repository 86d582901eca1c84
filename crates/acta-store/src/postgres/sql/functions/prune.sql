-- Deletes jobs and all their data except their keys. A caller that has locked their rows can save a search with `locked`.
CREATE OR REPLACE FUNCTION acta._forget(of_jobs bigint[], locked tid[] DEFAULT NULL) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF locked IS NULL THEN
        DELETE FROM acta.standing s WHERE s.job = ANY (of_jobs);
    ELSE
        DELETE FROM acta.standing s WHERE s.ctid = ANY (locked);
    END IF;
    DELETE FROM acta.jobs j WHERE j.job = ANY (of_jobs);
    PERFORM acta._unlink_jobs(of_jobs);
    DELETE FROM acta.details d WHERE d.job = ANY (of_jobs);
    DELETE FROM acta.events e WHERE e.job = ANY (of_jobs);
    DELETE FROM acta.signals g WHERE g.job = ANY (of_jobs);
    DELETE FROM acta.steps t WHERE t.job = ANY (of_jobs);
    DELETE FROM acta.logs l WHERE l.job = ANY (of_jobs);
    DELETE FROM acta.foreign_members m WHERE m.job = ANY (of_jobs);
    -- A purge deletes them, a few chunks at a time.
    UPDATE acta.attachments a SET job = NULL, expires_at = 0 WHERE a.job = ANY (of_jobs);
END $$;

-- The end of the retention of a finished job, by the current settings of its definition and its queue.
CREATE OR REPLACE FUNCTION acta._kept_until(finished_at bigint, state smallint, of_name integer, success_ms bigint, other_ms bigint)
RETURNS TABLE (until bigint)
LANGUAGE sql STABLE AS $$
    SELECT least({MAX_TIME}, finished_at + coalesce(
        ((SELECT jsonb_object_agg(n.number, n.retention_ms) FROM acta.names n WHERE n.retention_ms IS NOT NULL) ->> of_name::text)::bigint,
        CASE state WHEN {SUCCEEDED} THEN success_ms ELSE other_ms END))
$$;

-- A job that unfinished jobs need is looked at ever less often.
CREATE OR REPLACE FUNCTION acta._recheck_at(finished_at bigint, now_ms bigint) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT now_ms + least(greatest(now_ms - finished_at, 60000), 86400000)
$$;

-- Whether the next debounced job needs this one, which ended unclaimed, to find the lane of its unfinished predecessor.
CREATE OR REPLACE FUNCTION acta._guides_next_successor(of_job bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    ended record;
BEGIN
    SELECT j.ns, j.lane, j.dedup_key INTO ended FROM acta.jobs j WHERE j.job = of_job;
    RETURN ended.lane IS NOT NULL AND acta._is_led_by(ended.ns, ended.lane, ended.dedup_key)
       AND EXISTS (SELECT FROM acta.keys k WHERE k.ns = ended.ns AND k.key = ended.dedup_key AND k.job = of_job);
END $$;

-- Gives finished jobs, which the caller has locked, the current retention.
CREATE OR REPLACE FUNCTION acta._redate(space acta.namespaces, of_jobs bigint[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    success_ms bigint := acta._queue_retention(space, true);
    other_ms bigint := acta._queue_retention(space, false);
BEGIN
    UPDATE acta.standing s SET prune_at = (SELECT k.until FROM acta._kept_until(s.finished_at, s.state, s.name, success_ms, other_ms) k)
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
    PERFORM _redate(space, ARRAY(SELECT s.job FROM standing s WHERE s.job = ANY (rows) AND s.prune_at IS NOT NULL ORDER BY s.job FOR UPDATE));
END $$;

-- Starts the expiry of the keys that these jobs own, and frees those whose retention has passed (acta-core:
-- QueueConfig::retention_of_key). `busy` are the jobs whose keys another transaction has locked.
CREATE OR REPLACE FUNCTION acta._leave_tombstones(space acta.namespaces, of_jobs bigint[], states smallint[], ends bigint[], now_ms bigint,
                                                  OUT busy bigint[], OUT freed integer)
LANGUAGE plpgsql AS $$
DECLARE
    kept_ms bigint := coalesce(acta._span(space.policy ->> 'keyRetention'), {KEY_RETENTION});
    locked tid[];
BEGIN
    WITH owned AS MATERIALIZED (
        SELECT i.*, j.*, (SELECT k.ctid FROM acta.keys k WHERE k.ns = space.ns AND k.key = j.dedup_key AND k.id = j.id FOR UPDATE SKIP LOCKED) AS at
        FROM unnest(of_jobs, states, ends) i (job, state, ended),
             LATERAL (SELECT o.id, o.dedup_key FROM acta.jobs o WHERE o.job = i.job AND o.dedup_key IS NOT NULL LIMIT 1) j
    )
    SELECT array_agg(o.at), array_agg(o.state),
           array_agg(least({MAX_TIME}, o.ended + CASE WHEN o.dedup_key LIKE ANY ('{outbox:%,schedule:%}') THEN greatest(kept_ms, {KEY_RETENTION})
                                                      ELSE kept_ms END)),
           array_agg(o.job) FILTER (WHERE o.at IS NULL AND (
               SELECT k.id FROM acta.keys k WHERE k.ns = space.ns AND k.key = o.dedup_key) = o.id)
    INTO locked, states, ends, busy FROM owned o;
    UPDATE acta.keys k SET state = t.state, expires_at = t.until, job = NULL
    FROM unnest(locked, states, ends) t (at, state, until) WHERE k.ctid = t.at AND t.until > now_ms;
    DELETE FROM acta.keys k USING unnest(locked, ends) t (at, until) WHERE k.ctid = t.at AND t.until <= now_ms;
    GET DIAGNOSTICS freed = ROW_COUNT;
END $$;

-- Deletes a limited number of jobs past their retention and of expired keys, and returns how many. A job whose retention was
-- raised after it finished, or that other jobs need, gets a new date instead. Locked rows are skipped until a later call, so
-- the order of the locks does not matter.
CREATE OR REPLACE FUNCTION acta._prune(queue text, most bigint, now_ms bigint, OUT pruned integer, OUT freed integer)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    space namespaces := _open(queue);
    success_ms bigint := _queue_retention(space, true);
    other_ms bigint := _queue_retention(space, false);
    due record;
    tombstones record;
    expired integer;
    since bigint;
    free bigint[];
    -- An open transaction that has added dependents keeps their dependencies locked; see acta._hold_dependencies.
    is_alone constant boolean := pg_try_advisory_xact_lock({LINK_LOCK}, space.ns);
    has_links constant boolean := NOT is_alone OR (SELECT true FROM links l ORDER BY l.job DESC LIMIT 1) IS TRUE;
BEGIN
    now_ms := _now(now_ms);
    since := _since(space.prune_from, space.marked_at, now_ms);
    FOR round IN 1 .. 10 LOOP
        -- In a statement of its own, so that the next one sees the links of a transaction that has just committed.
        IF NOT is_alone THEN
            free := ARRAY(SELECT j.job FROM (SELECT o.job FROM standing o WHERE o.ns = space.ns AND o.prune_at BETWEEN since AND now_ms
                                             ORDER BY o.prune_at, o.job) s,
                                            LATERAL (SELECT o.job FROM jobs o WHERE o.job = s.job FOR UPDATE SKIP LOCKED) j LIMIT most);
        END IF;
        SELECT array_agg(s.job) FILTER (WHERE k.until > now_ms) AS kept, array_agg(k.until) FILTER (WHERE k.until > now_ms) AS dates,
               array_agg(s.job) FILTER (WHERE k.until <= now_ms) AS jobs,
               array_agg(s.at) FILTER (WHERE k.until <= now_ms) AS locked,
               array_agg(s.state + (s.flags & {BUSINESS})) FILTER (WHERE k.until <= now_ms) AS counters,
               array_agg(s.job) FILTER (WHERE s.has_key AND k.until <= now_ms) AS keyed,
               array_agg(s.state) FILTER (WHERE s.has_key AND k.until <= now_ms) AS states,
               array_agg(s.finished_at) FILTER (WHERE s.has_key AND k.until <= now_ms) AS ends
        INTO due
        FROM (SELECT o.ctid AS at, o.job, o.state, o.flags, o.name, o.fence, o.finished_at, o.flags & ({KEY_KEPT} | {KEY_WHILE_LIVE}) <> 0 AS has_key
              FROM standing o WHERE o.ns = space.ns AND o.prune_at BETWEEN since AND now_ms AND (is_alone OR o.job = ANY (free))
              ORDER BY o.prune_at, o.job LIMIT most FOR UPDATE SKIP LOCKED) s,
             LATERAL (SELECT greatest(r.until, CASE WHEN has_links THEN _needed_until(s.job, s.finished_at, now_ms) END,
                                      CASE WHEN s.fence = 0 AND s.has_key AND _guides_next_successor(s.job)
                                           THEN _recheck_at(s.finished_at, now_ms) END) AS until
                      FROM _kept_until(s.finished_at, s.state, s.name, success_ms, other_ms) r LIMIT 1) k;
        EXIT WHEN due.kept IS NULL;
        UPDATE standing s SET prune_at = k.until FROM unnest(due.kept, due.dates) k (job, until) WHERE s.job = k.job;
        EXIT WHEN due.jobs IS NOT NULL;
    END LOOP;
    freed := 0;
    IF due.keyed IS NOT NULL THEN
        tombstones := _leave_tombstones(space, due.keyed, due.states, due.ends, now_ms);
        freed := tombstones.freed;
        IF tombstones.busy IS NOT NULL THEN
            SELECT array_agg(i.job) AS jobs, array_agg(i.at) AS locked, array_agg(i.counter) AS counters INTO due
            FROM unnest(due.jobs, due.locked, due.counters) i (job, at, counter) WHERE i.job <> ALL (tombstones.busy);
        END IF;
    END IF;
    pruned := coalesce(cardinality(due.jobs), 0);
    IF pruned > 0 THEN
        PERFORM _count(space.ns, now_ms, due.counters, '{}');
        PERFORM _forget(due.jobs, due.locked);
    END IF;
    DELETE FROM keys k WHERE k.ctid = ANY (ARRAY(
        SELECT e.ctid FROM keys e WHERE e.ns = space.ns AND e.expires_at BETWEEN since AND now_ms
        ORDER BY e.expires_at, e.key LIMIT most FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS expired = ROW_COUNT;
    freed := freed + expired;
    PERFORM _forget_vitals(space.ns, most, now_ms);
END $$;

-- Deletes up to `most` rows of each kind that a deleted queue has left, or else the queue's own row. Returns whether more
-- remains of any deleted queue, unless another process is purging.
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
    found_jobs := ARRAY(SELECT s.job FROM standing s WHERE s.attempts >= 0 AND s.ns = gone ORDER BY s.state + (s.flags & {BUSINESS}) LIMIT most);
    PERFORM _forget(found_jobs);
    found_lanes := ARRAY(SELECT l.lane FROM lanes l WHERE l.ns = gone ORDER BY l.name LIMIT most FOR UPDATE);
    PERFORM _drop_lanes(found_lanes);
    WITH keys_gone AS (
        DELETE FROM keys WHERE ctid = ANY (ARRAY(SELECT ctid FROM keys WHERE ns = gone ORDER BY key LIMIT most)) RETURNING 1
    ), events_gone AS (
        DELETE FROM events WHERE ctid = ANY (ARRAY(SELECT ctid FROM events WHERE ns = gone AND job IS NULL LIMIT most)) RETURNING 1
    ), throttles_gone AS (
        DELETE FROM throttles WHERE ctid = ANY (ARRAY(SELECT ctid FROM throttles WHERE ns = gone LIMIT most)) RETURNING 1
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
