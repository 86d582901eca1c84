-- Writes what settles, recoveries and workflows have decided. Every way in which these end a job goes through here.

-- How long a queue keeps a finished job whose definition has no retention (acta-core: QueueConfig::retention_of).
CREATE OR REPLACE FUNCTION acta._queue_retention(space acta.namespaces, has_succeeded boolean) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT coalesce(CASE WHEN has_succeeded THEN acta._span_of(space.policy ->> 'successRetention') END,
                    space.retention_ms, {RETENTION})
$$;

-- Frees the keys of these jobs (acta-core: Rules::release_key).
CREATE OR REPLACE FUNCTION acta._release_keys(of_ns integer, of_jobs bigint[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    WITH owned AS (
        SELECT (SELECT o.ctid FROM acta.keys o WHERE o.ns = of_ns AND o.key = j.dedup_key AND o.id = j.id) AS at,
               acta._replaces(acta._attributes(j.attributes)) AS is_remembered
        FROM acta.jobs j WHERE j.job = ANY (of_jobs)
    ), remembered AS (
        UPDATE acta.keys k SET digest = {RELEASED}
        WHERE k.ctid = ANY (ARRAY(SELECT o.at FROM owned o WHERE o.is_remembered))
    )
    DELETE FROM acta.keys k WHERE k.ctid = ANY (ARRAY(SELECT o.at FROM owned o WHERE NOT o.is_remembered));
END $$;

-- Applies moves, with their counters, details and history. The caller has locked the rows, and the lanes and keys of
-- the jobs that end.
CREATE OR REPLACE FUNCTION acta._apply(space acta.namespaces, moves acta.move[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    m acta.move;
    amounts integer[] := {NO_CHANGES};
    target integer;
    runs bigint := 0;
    run_ms bigint;
    retries bigint := 0;
    has_details boolean;
    has_events boolean;
    has_requeued boolean;
BEGIN
    FOREACH m IN ARRAY moves LOOP
        target := m.to_state + {BUSINESS} * m.business::integer;
        amounts[m.from_state + 1] := amounts[m.from_state + 1] - 1;
        amounts[target + 1] := amounts[target + 1] + 1;
        IF m.digest IS NOT NULL AND m.event IS DISTINCT FROM 'released' THEN
            runs := runs + 1;
            run_ms := coalesce(run_ms, 0) + greatest(now_ms - m.claimed_at, 0);
        END IF;
        has_details := has_details OR coalesce(m.output, m.exception, m.signal) IS NOT NULL;
        CONTINUE WHEN m.to_state = {SUCCEEDED};
        has_requeued := has_requeued OR m.to_state < {SUCCEEDED};
        has_events := has_events OR m.event IS NOT NULL OR acta._is_lost(m);
        IF m.event = 'retried' OR (acta._is_lost(m) AND m.to_state = {READY}) THEN
            retries := retries + 1;
        END IF;
    END LOOP;
    INSERT INTO acta.changes (ns, at, amounts, measures)
    VALUES (space.ns, now_ms, amounts, ARRAY[retries, 0, 0, runs, run_ms]);
    IF has_details THEN
        INSERT INTO acta.details AS d (job, output, exception, wait)
        SELECT v.job, v.output, v.exception, v.signal FROM unnest(moves) v
        WHERE coalesce(v.output, v.exception, v.signal) IS NOT NULL AND (v.event IN ('released', 'snoozed')) IS NOT TRUE
        ON CONFLICT (job) DO UPDATE
        SET output = excluded.output, wait = excluded.wait,
            exception = CASE WHEN excluded.wait IS NULL THEN excluded.exception ELSE d.exception END;
    END IF;
    IF has_events THEN
        PERFORM acta._record_moves(space.ns, moves, now_ms);
        IF space.policy ? 'onFailure' THEN
            PERFORM acta._note_failures(space, moves);
        END IF;
    END IF;
    IF has_requeued THEN
        PERFORM acta._requeue_jobs(space, moves, now_ms);
    END IF;
    IF 0 < ANY (amounts[{SUCCEEDED} + 1:]) THEN
        PERFORM acta._end_jobs(space, moves, now_ms);
    END IF;
END $$;

-- Whether a move takes a job from a holder that has not settled it in time.
CREATE OR REPLACE FUNCTION acta._is_lost(m acta.move) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$ SELECT m.digest IS NULL AND m.from_state IN ({CLAIMED}, {RUNNING}) $$;

-- Writes the history of moves. Only the event of an attempt names its claim.
CREATE OR REPLACE FUNCTION acta._record_moves(of_ns integer, moves acta.move[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acta.events (ns, job, at, kind, fence, actor, run_at, exception, claimed_at, was_due_at)
    SELECT of_ns, m.job, now_ms, e.*, CASE WHEN e.fence IS NOT NULL THEN m.claimed_at END,
           (SELECT s.run_at FROM acta.standing s WHERE s.ctid = m.at AND e.fence IS NOT NULL)
    FROM unnest(moves) m, LATERAL (
        SELECT m.event, m.fence, m.holder, CASE WHEN m.to_state = {SCHEDULED} THEN m.due_at END, m.exception
        WHERE m.digest IS NOT NULL
        UNION ALL
        SELECT 'lease-lost', m.fence, m.holder, NULL, NULL WHERE acta._is_lost(m)
        UNION ALL
        SELECT m.event, NULL, NULL, NULL, NULL WHERE m.digest IS NULL) e
    WHERE m.to_state <> {SUCCEEDED} AND e.event IS NOT NULL;
END $$;

-- Leaves a notice for each final failure that has an on-failure handler (acta-core: failure_queue::Notice).
CREATE OR REPLACE FUNCTION acta._note_failures(space acta.namespaces, moves acta.move[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acta.records (kind, key, value, expires_at)
    SELECT 'failure', format('%s %s:%s:%s', n.queue, n.id, n.fence, n.place), to_json(n), {MAX_TIME}
    FROM (SELECT space.path AS queue, j.id, s.fence, s.place, s.attempts, j.name, j.key, j.traceparent, j.payload,
                 j.attributes, m.exception
          FROM unnest(moves) m, LATERAL (SELECT * FROM acta.jobs o WHERE o.job = m.job LIMIT 1) j,
               LATERAL (SELECT * FROM acta.standing o WHERE o.ctid = m.at LIMIT 1) s
          WHERE m.to_state = {FAILED} AND space.policy -> 'onFailure' ?| ARRAY['*', j.name]) n
    ON CONFLICT DO NOTHING;
END $$;

-- Applies the moves after which a job is ready, scheduled or waiting.
CREATE OR REPLACE FUNCTION acta._requeue_jobs(space acta.namespaces, moves acta.move[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    first_due bigint;
    parents bigint[];
BEGIN
    UPDATE acta.standing s
    SET {APPLY_MOVE},
        attempts = greatest(CASE WHEN m.event = 'retried' THEN acta._attempts_since_step(m.job, m.fence, s.attempts)
                                 ELSE s.attempts END - m.refund::integer, 0),
        lost_leases = CASE WHEN {IS_INTERRUPTED} AND acta._reason_of(m.exception) <> 'held' THEN s.lost_leases
                           ELSE {LOST_LEASES} END,
        run_at = CASE WHEN m.event IN ('retried', 'snoozed') THEN m.due_at ELSE s.run_at END,
        wait_until = CASE WHEN m.to_state = {WAITING} THEN m.due_at
                          WHEN m.to_state = {READY} THEN least(s.due_at, now_ms) END,
        due_at = CASE WHEN s.fence = 0 AND m.to_state = {READY} THEN s.expires_at ELSE m.due_at END,
        flags = s.flags & ~{FRESH}
                | CASE WHEN coalesce(m.exception, m.signal) IS NULL OR {IS_INTERRUPTED} THEN 0 ELSE {HAS_DETAILS} END
    FROM unnest(moves) m WHERE s.ctid = m.at AND m.to_state < {SUCCEEDED};
    SELECT min(m.due_at), array_agg(m.job) FILTER (WHERE m.signal IN {FOR_CHILDREN}) INTO first_due, parents
    FROM unnest(moves) m;
    IF first_due < space.due_from THEN
        PERFORM acta._lower_due_from(space.ns, first_due);
    END IF;
    IF parents IS NOT NULL THEN
        PERFORM acta._announce('{}', parents);
    END IF;
END $$;

-- Applies the moves that end jobs. It tells their workflows, frees their keys and advances their lanes.
CREATE OR REPLACE FUNCTION acta._end_jobs(space acta.namespaces, moves acta.move[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    success_ms constant bigint := acta._queue_retention(space, true);
    other_ms constant bigint := acta._queue_retention(space, false);
    ended record;
    jobs bigint[];
BEGIN
    UPDATE acta.standing s
    SET {APPLY_MOVE}, lost_leases = {LOST_LEASES}, finished_at = now_ms, lane = NULL, wait_until = NULL, due_at = NULL,
        prune_at = least({MAX_TIME}, now_ms + coalesce(
            s.retention_ms, CASE m.to_state WHEN {SUCCEEDED} THEN success_ms ELSE other_ms END)),
        flags = s.flags & ~({FRESH} | {PAUSED} | {LANE_PAUSED} | {CANCEL_REQUESTED})
                | CASE WHEN m.business THEN {BUSINESS} ELSE 0 END
                | CASE WHEN coalesce(m.output, m.exception) IS NULL THEN 0 ELSE {HAS_DETAILS} END
    FROM unnest(moves) m WHERE s.ctid = m.at AND m.to_state >= {SUCCEEDED};
    SELECT bit_or(m.flags) AS flags, count(m.lane) > 0 AS has_lanes, max(m.to_state) = {CANCELLED} OR (
               SELECT true FROM acta.links l WHERE l.source BETWEEN min(m.job) AND max(m.job) ORDER BY l.source LIMIT 1
           ) AS may_be_linked
    INTO ended FROM unnest(moves) m WHERE m.to_state >= {SUCCEEDED};
    IF ended.flags & {HAS_DETAILS} <> 0 THEN
        jobs := ARRAY(SELECT m.job FROM unnest(moves) m
                      WHERE m.to_state = {SUCCEEDED} AND m.output IS NULL AND m.flags & {HAS_DETAILS} <> 0);
    END IF;
    IF jobs <> '{}' THEN
        UPDATE acta.details d SET exception = NULL WHERE d.job = ANY (jobs) AND d.exception IS NOT NULL;
        PERFORM acta._drop_empty_details(jobs);
    END IF;
    IF ended.may_be_linked THEN
        PERFORM acta._announce(ARRAY(SELECT m.job FROM unnest(moves) m WHERE m.to_state >= {SUCCEEDED}), NULL,
                               ARRAY(SELECT m.job FROM unnest(moves) m WHERE m.to_state = {CANCELLED}));
    END IF;
    IF ended.flags & {KEY_WHILE_LIVE} <> 0 THEN
        PERFORM acta._release_keys(space.ns, ARRAY(
            SELECT m.job FROM unnest(moves) m WHERE m.to_state >= {SUCCEEDED} AND m.flags & {KEY_WHILE_LIVE} <> 0));
    END IF;
    IF ended.has_lanes THEN
        moves := CASE WHEN space.policy ->> 'onLaneFailure' = 'hold' THEN acta._hold_lanes(moves) ELSE moves END;
        PERFORM acta._leave_lanes(space, moves, now_ms);
    END IF;
END $$;

-- Records that jobs left the counters in `sources` and entered those in `targets`. A counter is a state, plus the
-- flag of a business exception.
CREATE OR REPLACE FUNCTION acta._count(of_ns integer, now_ms bigint, sources integer[], targets integer[],
                                       measured bigint[] DEFAULT NULL) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    deltas integer[] := {NO_CHANGES};
    counter integer;
BEGIN
    IF (sources <> targets) IS NOT TRUE THEN
        RETURN;
    END IF;
    WHILE sources <> '{}' OR targets <> '{}' LOOP
        counter := coalesce(sources[1], targets[1]);
        deltas[counter + 1] := cardinality(array_positions(targets, counter))
                               - cardinality(array_positions(sources, counter));
        sources := array_remove(sources, counter);
        targets := array_remove(targets, counter);
    END LOOP;
    INSERT INTO acta.changes (ns, at, amounts, measures) VALUES (of_ns, now_ms, deltas, measured);
END $$;

CREATE OR REPLACE FUNCTION acta._drop_empty_details(of_jobs bigint[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    WITH dropped AS (
        DELETE FROM acta.details d
        WHERE d.job = ANY (of_jobs) AND num_nonnulls(d.wait, d.progress, d.started_at, d.output, d.exception) = 0
        RETURNING d.job)
    UPDATE acta.standing s SET flags = s.flags & ~{HAS_DETAILS}
    WHERE s.job = ANY (ARRAY(SELECT d.job FROM dropped d));
END $$;

CREATE OR REPLACE FUNCTION acta._system_exception(code text, message text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$ SELECT '{"kind":"system","message":"' || message || '","code":"' || code || '"}' $$;
