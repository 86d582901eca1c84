-- Adding jobs, as in acta-core's rules::enqueue.
--
-- `own` means that the transaction ends with the call. Otherwise no lane is locked, and jobs with a lane stay pending
-- until the next call on that lane. `stems` are the beginnings of the new ids, or null for random ones.

-- Adds jobs, all or none, and returns an answer for each, in order.
--
-- `are_free`: the caller knows that the deduplication keys are free, and stores them itself. `lineage`: the jobs are
-- children, and inherit these attributes.
CREATE OR REPLACE FUNCTION acta._add(queue text, own boolean, jobs acta.new_job[], stems text[], now_ms bigint,
                                     are_free boolean DEFAULT false, lineage jsonb DEFAULT NULL) RETURNS acta.added[]
LANGUAGE plpgsql {STABLE_PLANS} AS $$
DECLARE
    space namespaces := _open(queue, required => false, own => own);
    batch acta.batch;
    wanted record;
    added acta.added[];
BEGIN
    IF space.ns IS NULL THEN
        space := _ensure_namespace(queue);
    END IF;
    IF own AND cardinality(jobs) = 1 AND stems IS NOT NULL AND lineage IS NULL THEN
        added := _add_plain(space, jobs[1], stems[1], now_ms);
        IF added IS NOT NULL THEN
            RETURN added;
        END IF;
    END IF;
    IF space.policy ?| '{jobName,uniqueKeys}' THEN
        jobs := _with_queue_options(space.policy, jobs);
    END IF;
    IF space.policy ? 'maxBacklog' THEN
        IF lineage IS NULL AND _backlog(space.ns) >= (space.policy -> 'maxBacklog')::bigint THEN
            -- Duplicates and replacements still get their answers, so acta._add_unless_known refuses the call.
            space.policy := space.policy || '{"isFull": true}';
        END IF;
    END IF;
    batch := _survey(space, jobs);
    IF batch.has_new_names OR batch.has_options THEN
        PERFORM _check_options(queue, jobs, batch);
    END IF;
    IF batch.has_attributes OR lineage IS NOT NULL THEN
        wanted := _check_attributes(jobs);
        IF {COUNTS_UNITS} THEN
            PERFORM _check_costs(space.policy -> 'limits', jobs);
        END IF;
        IF wanted.links OR lineage IS NOT NULL THEN
            RETURN _add_linked(space, own, jobs, stems, now_ms, wanted.replacing, lineage);
        ELSIF wanted.replacing THEN
            RETURN _add_replacing(space, own, jobs, stems, now_ms);
        END IF;
    END IF;
    RETURN _add_unless_known(space, own, jobs, batch, stems, now_ms, are_free);
END $$;

-- Adds one job that needs none of the stages, which is the most frequent call. Returns null for any other job.
CREATE OR REPLACE FUNCTION acta._add_plain(space acta.namespaces, new acta.new_job, stem text, now_ms bigint)
RETURNS acta.added[]
LANGUAGE plpgsql AS $$
DECLARE
    named acta.names;
    fresh_from bigint;
    number bigint;
BEGIN
    IF num_nonnulls(new.lane, new.priority, new.run_at, new.expires_at, new.lease_ms, new.dedup_key, new.max_attempts,
                    nullif(new.attributes, {ONLY_TYPED})) > 0
       OR space.policy ?| '{jobName,uniqueKeys,maxBacklog,limits,fairBy}' THEN
        RETURN NULL;
    ELSIF new.name IS NULL THEN
        named.number := 0;
    ELSE
        SELECT * INTO named FROM acta.names n WHERE n.name = new.name AND n.lane IS NULL AND n.priority IS NULL;
    END IF;
    SELECT l.floor INTO fresh_from FROM acta.lines l
    WHERE l.ns = space.ns AND l.name = named.number AND l.priority = {DEFAULT_PRIORITY};
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    named := acta._with_defaults(space, named);
    now_ms := acta._now(now_ms);
    number := nextval('acta.numbers');
    stem := stem || acta._base36(number);
    INSERT INTO acta.jobs (job, created_at, ns, id, name, key, backoff, traceparent, attributes, payload)
    VALUES (number, now_ms, space.ns, stem, new.name, new.key, coalesce(new.backoff, named.backoff), new.traceparent,
            new.attributes, new.payload);
    INSERT INTO acta.standing (job, place, ns, generation, name, max_attempts, priority, state, retention_ms, flags)
    VALUES (number, number, space.ns, space.generation, named.number, named.max_attempts, {DEFAULT_PRIORITY}, {READY},
            named.retention_ms, acta._option_flags(coalesce(new.retryable, named.retryable), NULL, NULL)
                                | CASE WHEN number >= fresh_from THEN {FRESH} ELSE 0 END);
    -- One more ready job.
    INSERT INTO acta.changes (ns, at, amounts) VALUES (space.ns, now_ms, '{0,1}');
    RETURN ARRAY[ROW(stem, true, {READY}, false)::acta.added];
END $$;

-- Adds the checked jobs that are no duplicates. It locks keys, then names, then lanes.
CREATE OR REPLACE FUNCTION acta._add_unless_known(space acta.namespaces, own boolean, jobs acta.new_job[],
                                                  batch acta.batch, stems text[], now_ms bigint,
                                                  are_free boolean DEFAULT false) RETURNS acta.added[]
LANGUAGE plpgsql AS $$
DECLARE
    takes_keys constant boolean := batch.dedup_keys > 0 AND NOT are_free;
    duplicates acta.answered[];
    lanes acta.joined;
    placed acta.placed[];
    added acta.added[];
BEGIN
    IF takes_keys THEN
        IF acta._lock_keys(space.ns, jobs) < batch.dedup_keys THEN
            now_ms := acta._now(now_ms);
            duplicates := acta._duplicates(space.ns, jobs, now_ms);
        END IF;
    END IF;
    IF batch.has_new_names THEN
        -- Each at its index in the call, which an error names.
        PERFORM acta._ensure_names(ARRAY(
            SELECT CASE WHEN i.payload_differs IS NULL THEN i.name END FROM unnest(jobs, duplicates) i));
    END IF;
    IF batch.has_new_names OR duplicates IS NOT NULL THEN
        jobs := ARRAY(SELECT jobs[i] FROM generate_subscripts(jobs, 1) i WHERE duplicates[i] IS NULL);
        batch := acta._survey(space, jobs);
    END IF;
    IF batch.has_lanes THEN
        jobs := acta._with_default_lanes(jobs, batch);
        lanes := CASE WHEN own THEN acta._enter_lanes(space.ns, jobs, now_ms) END;
    END IF;
    IF cardinality(jobs) > 0 THEN
        IF space.policy ? 'isFull' THEN
            PERFORM acta._refuse(
                'full', format('the queue %s is full: its unfinished jobs have reached the maxBacklog of %s',
                               space.path, space.policy -> 'maxBacklog'),
                'queue', space.path, space.policy ->> 'maxBacklog');
        END IF;
        now_ms := acta._now(now_ms);
        placed := acta._place(space.path, jobs, batch, lanes, stems, now_ms);
        IF space.policy ?| '{limits,fairBy}' THEN
            placed := acta._park_new(space, own, placed);
        END IF;
        added := acta._insert_jobs(space, NOT own OR lanes.is_pending IS TRUE, placed, now_ms);
    END IF;
    IF batch.has_attributes THEN
        PERFORM acta._take_uploads(space.path, placed, now_ms);
        PERFORM acta._index_metadata(array_agg(p.job)) FROM unnest(placed) p WHERE p.attributes ? 'metadata';
    END IF;
    IF takes_keys THEN
        PERFORM acta._assign_keys(space.ns, placed);
    END IF;
    IF duplicates IS NOT NULL THEN
        added := acta._with_duplicates(added, duplicates);
    END IF;
    RETURN coalesce(added, '{}');
END $$;

-- Appends new jobs to their lanes. If those have more pending jobs than one transaction attaches, the new ones are
-- pending behind them instead.
CREATE OR REPLACE FUNCTION acta._enter_lanes(of_ns integer, jobs acta.new_job[], now_ms bigint) RETURNS acta.joined
LANGUAGE plpgsql AS $$
DECLARE
    lanes text[];
    run_ats bigint[];
    joined acta.joined;
BEGIN
    SELECT array_agg(j.lane), array_agg(j.run_at) INTO lanes, run_ats FROM unnest(jobs) j;
    IF EXISTS (SELECT FROM acta.standing s WHERE s.ns = of_ns AND s.arriving = ANY (lanes)) THEN
        PERFORM acta._lock_lanes(of_ns, lanes);
        joined.is_pending := acta._admit_into(of_ns, array_remove(lanes, NULL), {MAX_ADMITTED}, acta._now(now_ms));
    END IF;
    IF joined.is_pending IS NOT TRUE THEN
        SELECT * INTO joined.numbers, joined.pauses, joined.states FROM acta._join_lanes(of_ns, lanes, run_ats, now_ms);
    END IF;
    RETURN joined;
END $$;

-- Numbers new jobs, and decides their states and options.
CREATE OR REPLACE FUNCTION acta._place(queue text, jobs acta.new_job[], batch acta.batch, joined acta.joined,
                                       stems text[], now_ms bigint) RETURNS acta.placed[]
LANGUAGE plpgsql AS $$
DECLARE
    -- An array in a record is read from its start at each subscript.
    definitions constant acta.names[] := batch.definitions;
    lanes constant bigint[] := joined.numbers;
    pauses constant boolean[] := joined.pauses;
    states constant smallint[] := joined.states;
    named acta.names := definitions[1];
    nth integer := 0;
    job acta.new_job;
    number bigint;
    -- The numbers of one call usually differ only in their last digit.
    high bigint := -1;
    high_digits text;
    state smallint;
    placed acta.placed[];
BEGIN
    IF stems IS NULL THEN
        stems := acta._random_stems(queue, now_ms, cardinality(jobs));
    END IF;
    FOREACH job IN ARRAY jobs LOOP
        nth := nth + 1;
        number := nextval('acta.numbers');
        IF number / 36 <> high THEN
            high := number / 36;
            high_digits := CASE WHEN high > 0 THEN acta._base36(high) ELSE '' END;
        END IF;
        IF job.name IS DISTINCT FROM named.name THEN
            named := definitions[(batch.positions ->> coalesce(job.name, ''))::integer];
        END IF;
        state := coalesce(states[nth], CASE WHEN job.lane IS NOT NULL THEN {BLOCKED}
                                            WHEN job.run_at > now_ms THEN {SCHEDULED} ELSE {READY} END);
        placed[nth] := ROW(
            number, named.number, coalesce(job.max_attempts, named.max_attempts),
            coalesce(job.priority, named.priority, {DEFAULT_PRIORITY}), state,
            acta._option_flags(coalesce(job.retryable, named.retryable), job.dedup_key, job.while_live)
                | CASE WHEN pauses[nth] AND state <> {BLOCKED} THEN {LANE_PAUSED} ELSE 0 END,
            lanes[nth], named.retention_ms, job.run_at, job.expires_at, NULL,
            stems[nth] || high_digits || acta._digit(number), job.lane, job.name, job.key, job.dedup_key, job.lease_ms,
            coalesce(job.backoff, named.backoff), job.traceparent, job.attributes, job.payload)::acta.placed;
    END LOOP;
    RETURN placed;
END $$;

-- The beginnings of new ids (acta-core: JobId::stem).
CREATE OR REPLACE FUNCTION acta._random_stems(queue text, now_ms bigint, count integer) RETURNS text[]
LANGUAGE plpgsql AS $$
DECLARE
    start constant text := regexp_replace(queue, '^.*/', '') || '-item-' || acta._base36(now_ms) || '-';
BEGIN
    RETURN ARRAY(
        SELECT start || acta._digit(r / 46656) || acta._digit(r / 1296) || acta._digit(r / 36) || acta._digit(r)
        FROM (SELECT floor(random() * 1679616)::bigint AS r FROM generate_series(1, count)) d);
END $$;

-- Writes and counts new jobs. Pending ones are never fresh, and their transaction must not lock the queue's row.
CREATE OR REPLACE FUNCTION acta._insert_jobs(space acta.namespaces, is_pending boolean, placed acta.placed[],
                                             now_ms bigint) RETURNS acta.added[]
LANGUAGE plpgsql AS $$
DECLARE
    new acta.placed;
    added acta.added[];
    amounts integer[] := {NO_CHANGES};
    first_expiry bigint;
    line bigint;
    lines bigint[];
    fresh_from bigint;
BEGIN
    FOREACH new IN ARRAY placed LOOP
        added := added || ROW(new.id, true, new.state, false)::acta.added;
        amounts[new.state + 1] := amounts[new.state + 1] + 1;
        first_expiry := least(first_expiry, new.expires_at);
        CONTINUE WHEN acta._line_of(new.name_number, new.priority) = line;
        line := acta._line_of(new.name_number, new.priority);
        lines := lines || line;
    END LOOP;
    IF NOT is_pending THEN
        fresh_from := acta._open_lines(space.ns, lines);
    END IF;
    INSERT INTO acta.jobs (job, created_at, ns, id, lane, name, key, dedup_key, lease_ms, backoff, traceparent,
                           attributes, payload)
    SELECT job, now_ms, space.ns, id, lane, name, key, dedup_key, lease_ms, backoff, traceparent, attributes, payload
    FROM unnest(placed);
    INSERT INTO acta.standing (job, place, ns, generation, name, max_attempts, priority, state, lane, retention_ms,
                               run_at, expires_at, limit_key, arriving, due_at, flags)
    SELECT job, job, space.ns, space.generation, name_number, max_attempts, priority, state, lane_number, retention_ms,
           run_at, expires_at, limit_key, CASE WHEN is_pending THEN lane END,
           least(CASE WHEN state = {SCHEDULED} THEN run_at END, expires_at),
           flags | CASE WHEN state = {READY} AND limit_key IS NULL AND job >= fresh_from THEN {FRESH} ELSE 0 END
    FROM unnest(placed);
    INSERT INTO acta.changes (ns, at, amounts) VALUES (space.ns, now_ms, amounts);
    IF first_expiry IS NOT NULL AND NOT is_pending THEN
        PERFORM acta._lower_due_from(space.ns, first_expiry);
    END IF;
    RETURN added;
END $$;

-- Identifies a row of acta.lines within its queue.
CREATE OR REPLACE FUNCTION acta._line_of(name integer, priority smallint) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$ SELECT name::bigint * 128 + priority $$;

-- Creates the missing watermarks of these lines, and returns the queue's highest. Logical replication copies watermarks
-- but not sequences, so a new job can be below one.
CREATE OR REPLACE FUNCTION acta._open_lines(of_ns integer, wanted bigint[]) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    known bigint[];
    highest bigint;
BEGIN
    SELECT array_agg(acta._line_of(l.name, l.priority)), max(l.floor) INTO known, highest
    FROM acta.lines l WHERE l.ns = of_ns;
    -- The comparison takes quadratic time.
    IF cardinality(wanted) > 100 OR (wanted <@ known) IS NOT TRUE THEN
        INSERT INTO acta.lines (ns, name, priority, floor)
        SELECT of_ns, w / 128, w % 128, 0 FROM (SELECT unnest(wanted) EXCEPT SELECT unnest(known)) missing (w)
        ORDER BY 2, 3 ON CONFLICT DO NOTHING;
    END IF;
    RETURN coalesce(highest, 0);
END $$;
