-- Enqueues that replace the job with their deduplication key, as in acta-core's rules::debounce.

-- Whether a lane's head has this deduplication key.
CREATE OR REPLACE FUNCTION acta._is_led_by(of_ns integer, of_lane text, of_key text) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM acta.lanes l,
            LATERAL (SELECT s.job FROM acta.standing s
                     WHERE s.lane = l.lane AND s.state BETWEEN {READY} AND {WAITING} LIMIT 1) head
        WHERE l.ns = of_ns AND l.name = of_lane
          AND (SELECT j.dedup_key FROM acta.jobs j WHERE j.job = head.job) = of_key);
END $$;

-- Gives the key's job the times of `new` if it can be replaced, and returns its row and state. Otherwise it frees the
-- key, and returns the lane in which `new` must follow an unfinished job. The caller has locked what this changes.
CREATE OR REPLACE FUNCTION acta._debounce_key(space acta.namespaces, own boolean, new acta.new_job, now_ms bigint,
                                              OUT replaced bigint, OUT new_state smallint, OUT behind_in text)
LANGUAGE plpgsql AS $$
DECLARE
    holder record;
BEGIN
    SELECT j.job, j.id, j.name, j.lane, j.created_at, s.state, s.fence,
           (acta._attributes(j.attributes) ?| '{depth,after,attachments}') IS TRUE AS is_tied
    INTO holder
    FROM acta.keys k, LATERAL (SELECT * FROM acta.jobs o WHERE o.job = k.job LIMIT 1) j,
         LATERAL (SELECT * FROM acta.standing o WHERE o.job = k.job LIMIT 1) s
    WHERE k.ns = space.ns AND k.key = new.dedup_key AND k.expires_at IS NULL
      AND (s.state < {SUCCEEDED} OR (s.fence = 0 AND acta._is_led_by(space.ns, j.lane, new.dedup_key)));
    IF holder.fence = 0 AND holder.state < {SUCCEEDED} AND holder.name IS NOT DISTINCT FROM new.name
       AND NOT holder.is_tied THEN
        new.run_at := acta._within_max_delay(new, holder.created_at);
        new_state := CASE WHEN holder.state = {BLOCKED} THEN {BLOCKED}
                          WHEN new.run_at > now_ms THEN {SCHEDULED} ELSE {READY} END;
        UPDATE acta.standing s
        SET state = new_state, run_at = new.run_at, expires_at = new.expires_at, flags = s.flags & ~{FRESH},
            limit_key = NULL, generation = space.generation,
            wait_until = CASE WHEN new_state <> {READY} THEN NULL WHEN s.state = {READY} THEN s.wait_until
                              ELSE least(s.run_at, new.expires_at, now_ms) END,
            due_at = least(CASE WHEN new_state = {SCHEDULED} THEN new.run_at END, new.expires_at)
        WHERE s.job = holder.job;
        PERFORM acta._count(space.ns, now_ms, ARRAY[holder.state], ARRAY[new_state]);
        PERFORM acta._lower_due_from(space.ns, new.expires_at) WHERE own AND new.expires_at IS NOT NULL;
        replaced := holder.job;
        RETURN;
    END IF;
    UPDATE acta.keys k SET id = '', job = NULL WHERE k.ns = space.ns AND k.key = new.dedup_key;
    behind_in := coalesce(holder.lane, 'after:' || holder.id);
    IF holder.job IS NOT NULL AND holder.lane IS NULL THEN
        WHILE acta._is_lane_in_use(space.ns, behind_in) LOOP
            behind_in := behind_in || '+';
        END LOOP;
        UPDATE acta.jobs j SET lane = behind_in WHERE j.job = holder.job;
        UPDATE acta.standing s
        SET lane = (SELECT n.numbers[1] FROM acta._join_lanes(space.ns, ARRAY[behind_in], NULL, now_ms) n)
        WHERE s.job = holder.job;
    END IF;
END $$;

-- A job's `run_at`, but no later than its `maxDelay` after `since`.
CREATE OR REPLACE FUNCTION acta._within_max_delay(job acta.new_job, since bigint) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN job.run_at IS NOT NULL
                THEN least(job.run_at, since + acta._span_of(job.attributes ->> 'maxDelay')) END
$$;

-- Gives a job the payload and the options of its replacement, and returns its id.
CREATE OR REPLACE FUNCTION acta._replace_job(space acta.namespaces, of_job bigint, new acta.new_job, OUT replaced text)
LANGUAGE plpgsql AS $$
DECLARE
    named constant acta.names := (acta._survey(space, ARRAY[new])).definitions[1];
    new_flags constant integer :=
        acta._option_flags(coalesce(new.retryable, named.retryable), new.dedup_key, new.while_live);
BEGIN
    new.priority := coalesce(new.priority, named.priority, {DEFAULT_PRIORITY});
    new.max_attempts := coalesce(new.max_attempts, named.max_attempts);
    UPDATE acta.jobs j
    SET payload = new.payload, key = new.key, lease_ms = new.lease_ms, backoff = coalesce(new.backoff, named.backoff),
        traceparent = new.traceparent, attributes = new.attributes
    WHERE j.job = of_job RETURNING j.id INTO replaced;
    DELETE FROM acta.metadata m WHERE m.job = of_job;
    IF new.attributes ? 'metadata' THEN
        PERFORM acta._index_metadata(ARRAY[of_job]);
    END IF;
    UPDATE acta.standing s
    SET priority = new.priority, max_attempts = new.max_attempts, flags = s.flags & ~{OPTION_FLAGS} | new_flags
    WHERE s.job = of_job
      AND (s.priority, s.max_attempts, s.flags & {OPTION_FLAGS}) <> (new.priority, new.max_attempts, new_flags);
    UPDATE acta.keys k SET digest = acta._digest(new.payload) WHERE k.ns = space.ns AND k.key = new.dedup_key;
END $$;

-- Locks the jobs that `replaced` keys belong to, where acta._debounce_key changes them, after their lanes. It returns
-- the lanes that it has locked. In a caller's transaction, a job that has started and has a lane needs no lock.
CREATE OR REPLACE FUNCTION acta._lock_replaced(of_ns integer, own boolean, replaced text[], new_lanes text[])
RETURNS text[]
LANGUAGE plpgsql AS $$
DECLARE
    holders bigint[];
    locked text[];
BEGIN
    SELECT array_agg(k.job) FILTER (WHERE s.fence = 0 OR j.lane IS NULL),
           array_agg(j.lane) FILTER (WHERE own OR s.fence = 0)
    INTO holders, locked
    FROM unnest(replaced) r (key),
         LATERAL (SELECT o.job FROM acta.keys o
                  WHERE o.ns = of_ns AND o.key = r.key AND o.expires_at IS NULL LIMIT 1) k,
         LATERAL (SELECT o.lane FROM acta.jobs o WHERE o.job = k.job LIMIT 1) j,
         LATERAL (SELECT o.fence FROM acta.standing o
                  WHERE o.job = k.job AND (o.state < {SUCCEEDED} OR o.fence = 0) LIMIT 1) s;
    locked := locked || CASE WHEN own THEN new_lanes END;
    IF NOT own AND array_remove(locked, NULL) <> '{}' THEN
        -- See acta._admissible. The number of locks that a server has room for is limited.
        PERFORM pg_advisory_xact_lock_shared({REPLACING_LOCK}, of_ns);
        PERFORM pg_advisory_xact_lock({REPLACED_LANE_LOCK}, l.number)
        FROM (SELECT DISTINCT hashtext(of_ns || ' ' || n) AS number FROM unnest(locked) n WHERE n IS NOT NULL
              ORDER BY 1 LIMIT 50) l;
    END IF;
    PERFORM acta._lock_lanes(of_ns, locked);
    PERFORM FROM acta.standing s WHERE s.job = ANY (holders) ORDER BY s.job FOR UPDATE;
    RETURN locked;
END $$;

-- Adds checked jobs of which some replace others. They are added one at a time, unless all their keys are new.
CREATE OR REPLACE FUNCTION acta._add_replacing(space acta.namespaces, own boolean, jobs acta.new_job[], stems text[],
                                               now_ms bigint) RETURNS acta.added[]
LANGUAGE plpgsql AS $$
DECLARE
    batch constant acta.batch := acta._survey(space, jobs);
    checked_at bigint := acta._now(now_ms);
    skipped boolean[];
    locked text[];
    created integer := 0;
    answers acta.added[];
BEGIN
    FOR i IN 1 .. cardinality(jobs) LOOP
        jobs[i].run_at := acta._within_max_delay(jobs[i], checked_at);
    END LOOP;
    IF acta._lock_keys(space.ns, jobs) = batch.dedup_keys THEN
        RETURN acta._add_unless_known(space, own, jobs, batch, stems, now_ms);
    END IF;
    -- Names are locked before lanes. A skipped duplicate registers none, so it stays one if its key expires meanwhile.
    IF batch.has_new_names THEN
        checked_at := acta._now(now_ms);
        skipped := ARRAY(SELECT i.payload_differs IS NOT NULL AND NOT acta._replaces(i.attributes)
                         FROM unnest(jobs, acta._duplicates(space.ns, jobs, checked_at)) i);
        PERFORM acta._ensure_names(ARRAY(
            SELECT CASE WHEN NOT skipped[j.ordinality] THEN j.name END FROM unnest(jobs) WITH ORDINALITY j));
    END IF;
    locked := acta._lock_replaced(
        space.ns, own, ARRAY(SELECT j.dedup_key FROM unnest(jobs) j WHERE acta._replaces(j.attributes)),
        ARRAY(SELECT unnest(ARRAY[j.lane, (SELECT n.lane FROM acta.names n WHERE n.name = j.name)])
              FROM unnest(jobs) j));
    now_ms := acta._now(now_ms);
    FOR i IN 1 .. cardinality(jobs) LOOP
        answers[i] := acta._add_or_replace(space, own, jobs[i], stems[created + 1],
                                           CASE WHEN skipped[i] THEN checked_at ELSE now_ms END);
        created := created + (answers[i]).created::integer;
    END LOOP;
    PERFORM acta._drop_unused_lanes(space.ns, locked);
    RETURN answers;
END $$;

-- Adds one job of acta._add_replacing, which has taken the locks.
CREATE OR REPLACE FUNCTION acta._add_or_replace(space acta.namespaces, own boolean, job acta.new_job, stem text,
                                                now_ms bigint) RETURNS acta.added
LANGUAGE plpgsql AS $$
DECLARE
    holder record;
BEGIN
    IF acta._replaces(job.attributes) THEN
        holder := acta._debounce_key(space, own, job, now_ms);
        IF holder.replaced IS NOT NULL THEN
            RETURN ROW(acta._replace_job(space, holder.replaced, job), false, holder.new_state, false)::acta.added;
        END IF;
        job.lane := coalesce(holder.behind_in, job.lane);
    END IF;
    RETURN (acta._add_unless_known(space, own, ARRAY[job], acta._survey(space, ARRAY[job]),
                                   CASE WHEN stem IS NOT NULL THEN ARRAY[stem] END, now_ms))[1];
END $$;
