-- Deletes jobs and all their data except their keys.
CREATE OR REPLACE FUNCTION acta._forget(of_jobs bigint[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM acta.standing s WHERE s.job = ANY (of_jobs);
    DELETE FROM acta.jobs j WHERE j.job = ANY (of_jobs);
    DELETE FROM acta.details d WHERE d.job = ANY (of_jobs);
    DELETE FROM acta.events e WHERE e.job = ANY (of_jobs);
    DELETE FROM acta.signals g WHERE g.job = ANY (of_jobs);
    DELETE FROM acta.steps t WHERE t.job = ANY (of_jobs);
    DELETE FROM acta.logs l WHERE l.job = ANY (of_jobs);
    DELETE FROM acta.foreign_members m WHERE m.job = ANY (of_jobs);
END $$;

-- The end of a finished job's retention, by the current settings of its definition and its queue.
CREATE OR REPLACE FUNCTION acta._kept_until(finished_at bigint, of_name integer, queue_retention bigint) RETURNS TABLE (until bigint)
LANGUAGE sql STABLE AS $$
    SELECT least({MAX_TIME}, finished_at + coalesce((SELECT n.retention_ms FROM acta.names n WHERE n.number = of_name),
                                                    queue_retention, {RETENTION}))
$$;

-- Gives finished jobs the current retention, even if it is shorter than theirs.
CREATE OR REPLACE FUNCTION acta._apply_retention(queue text, rows bigint[], ids text[]) RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    space namespaces := _open(queue);
BEGIN
    rows := ARRAY(SELECT j.job FROM unnest(rows, ids) i (job, id), _find(space.ns, i.job, i.id) j);
    rows := ARRAY(SELECT s.job FROM standing s WHERE s.job = ANY (rows) AND s.state >= {SUCCEEDED} ORDER BY s.job FOR UPDATE);
    UPDATE standing s SET prune_at = (SELECT k.until FROM _kept_until(s.finished_at, s.name, space.retention_ms) k)
    WHERE s.job = ANY (rows);
END $$;

-- Up to `most` jobs to delete. A job whose retention was raised after it finished gets its new date instead.
CREATE OR REPLACE FUNCTION acta._past_retention(space acta.namespaces, most bigint, now_ms bigint, OUT ended bigint[])
LANGUAGE plpgsql AS $$
DECLARE
    kept bigint[];
BEGIN
    FOR round IN 1 .. 10 LOOP
        SELECT array_agg(s.job) FILTER (WHERE k.until <= now_ms), array_agg(s.job) FILTER (WHERE k.until > now_ms) INTO ended, kept
        FROM (SELECT o.job, o.finished_at, o.name FROM acta.standing o WHERE o.ns = space.ns AND o.prune_at <= now_ms
              ORDER BY o.prune_at, o.job LIMIT most) s,
             acta._kept_until(s.finished_at, s.name, space.retention_ms) k;
        EXIT WHEN kept IS NULL;
        kept := ARRAY(SELECT s.job FROM acta.standing s WHERE s.job = ANY (kept) AND s.state >= {SUCCEEDED} FOR UPDATE SKIP LOCKED);
        UPDATE acta.standing s SET prune_at = (SELECT k.until FROM acta._kept_until(s.finished_at, s.name, space.retention_ms) k)
        WHERE s.job = ANY (kept);
        EXIT WHEN ended IS NOT NULL;
    END LOOP;
END $$;

-- Deletes a limited number of jobs past their retention and of expired keys, and returns how many. Locked rows are
-- skipped until a later call.
CREATE OR REPLACE FUNCTION acta._prune(queue text, most bigint, now_ms bigint, OUT pruned integer, OUT freed integer)
LANGUAGE plpgsql {STABLE_PLANS} AS $$
DECLARE
    space acta.namespaces;
    found_jobs bigint[];
    held_keys text[];
BEGIN
    space := acta._open(queue);
    now_ms := acta._now(now_ms);
    found_jobs := acta._past_retention(space, most, now_ms);
    -- Keys before rows.
    held_keys := ARRAY(SELECT k.key FROM acta.keys k WHERE k.ns = space.ns AND k.key = ANY (
                           SELECT j.dedup_key FROM acta.jobs j WHERE j.job = ANY (found_jobs) AND j.dedup_key IS NOT NULL)
                       ORDER BY k.key FOR UPDATE SKIP LOCKED);
    found_jobs := ARRAY(
        SELECT s.job FROM acta.standing s JOIN acta.jobs j ON j.job = s.job
        WHERE s.job = ANY (found_jobs) AND s.prune_at <= now_ms
          AND (j.dedup_key IS NULL OR j.dedup_key = ANY (held_keys)
               OR NOT EXISTS (SELECT 1 FROM acta.keys k WHERE k.ns = space.ns AND k.key = j.dedup_key))
        ORDER BY s.job
        FOR UPDATE OF s SKIP LOCKED);
    pruned := cardinality(found_jobs);
    IF pruned > 0 THEN
        UPDATE acta.keys k
        SET state = s.state, expires_at = least(s.finished_at + {KEY_RETENTION}, {MAX_TIME}), job = NULL
        FROM acta.jobs j JOIN acta.standing s ON s.job = j.job
        WHERE j.job = ANY (found_jobs) AND k.ns = space.ns AND k.key = j.dedup_key AND k.id = j.id;
        PERFORM acta._count(space.ns, now_ms,
                            ARRAY(SELECT s.state + (s.flags & {BUSINESS}) FROM acta.standing s WHERE s.job = ANY (found_jobs)), '{}');
        PERFORM acta._forget(found_jobs);
    END IF;
    DELETE FROM acta.keys k WHERE k.ctid = ANY (ARRAY(
        SELECT e.ctid FROM acta.keys e WHERE e.ns = space.ns AND e.expires_at <= now_ms
        ORDER BY e.expires_at, e.key LIMIT most FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS freed = ROW_COUNT;
    PERFORM acta._forget_vitals(space.ns, most, now_ms);
END $$;
