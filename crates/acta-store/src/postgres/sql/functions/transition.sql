-- Writes what settles and recoveries have decided. Every way in which these end a job goes through here.

-- How long a queue keeps a finished job whose definition has no retention (acta-core: QueueConfig::retention_of).
CREATE OR REPLACE FUNCTION acta._queue_retention(space acta.namespaces, has_succeeded boolean) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT coalesce(CASE WHEN has_succeeded THEN acta._span(space.policy ->> 'successRetention') END, space.retention_ms, {RETENTION})
$$;

-- What a ready job has in `wait_until` (acta-core: Rules::note_ready).
CREATE OR REPLACE FUNCTION acta._ready_since(due_at bigint, now_ms bigint) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT least(due_at, now_ms) FROM acta.ledger g WHERE g.one AND g.oldest_format >= {TRACES_FORMAT});
END $$;

-- Frees the keys of these jobs (acta-core: Rules::release_key).
CREATE OR REPLACE FUNCTION acta._release_keys(of_ns integer, of_jobs bigint[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    WITH owned AS (
        SELECT (SELECT o.ctid FROM acta.keys o WHERE o.ns = of_ns AND o.key = j.dedup_key AND o.id = j.id) AS at,
               (j.attributes ~ {REPLACES} AND (SELECT g.oldest_format FROM acta.ledger g WHERE g.one) >= {TRACES_FORMAT}) IS TRUE AS is_remembered
        FROM acta.jobs j WHERE j.job = ANY (of_jobs)
    ), remembered AS (
        UPDATE acta.keys k SET digest = {RELEASED} WHERE k.ctid = ANY (ARRAY(SELECT o.at FROM owned o WHERE o.is_remembered))
    )
    DELETE FROM acta.keys k WHERE k.ctid = ANY (ARRAY(SELECT o.at FROM owned o WHERE NOT o.is_remembered));
END $$;

-- Applies transitions, with their details, history, counters, retention, keys, links and lanes. The caller has locked the rows,
-- and the lanes and keys of the jobs that end.
CREATE OR REPLACE FUNCTION acta._apply(space acta.namespaces, moves acta.transition[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    success_ms bigint := acta._queue_retention(space, true);
    other_ms bigint := acta._queue_retention(space, false);
    needs record;
BEGIN
    WITH moved AS (
        UPDATE acta.standing s
        SET state = m.to_state, lease_expires_at = NULL, limit_key = NULL, generation = space.generation,
            attempts = greatest(s.attempts - m.refund::integer, 0),
            lost_leases = CASE WHEN m.digest IS NULL THEN s.lost_leases + ({IS_HELD})::integer ELSE 0 END,
            run_at = CASE WHEN m.event IN ('retried', 'snoozed') THEN m.due_at ELSE s.run_at END,
            wait_until = CASE m.to_state WHEN {WAITING} THEN m.due_at WHEN {READY} THEN acta._ready_since(s.due_at, now_ms) END,
            due_at = CASE WHEN s.fence = 0 AND m.to_state = {READY} THEN s.expires_at ELSE m.due_at END,
            settled = coalesce(m.digest << 4 | m.to_state, s.settled),
            settled_run_at = CASE WHEN m.digest IS NULL THEN s.settled_run_at ELSE m.due_at END,
            finished_at = CASE WHEN m.to_state >= {SUCCEEDED} THEN now_ms END,
            prune_at = CASE WHEN m.to_state >= {SUCCEEDED} THEN least({MAX_TIME},
                now_ms + coalesce(s.retention_ms, CASE m.to_state WHEN {SUCCEEDED} THEN success_ms ELSE other_ms END)) END,
            lane = CASE WHEN m.to_state < {SUCCEEDED} THEN s.lane END,
            flags = s.flags & ~({FRESH} | CASE WHEN m.to_state >= {SUCCEEDED} THEN {PAUSED} | {LANE_PAUSED} | {CANCEL_REQUESTED} ELSE 0 END)
                    | CASE WHEN m.business THEN {BUSINESS} ELSE 0 END
                    | CASE WHEN coalesce(m.output, m.exception, m.signal) IS NULL THEN 0 ELSE {HAS_DETAILS} END
        FROM unnest(moves) m WHERE s.ctid = m.at
        RETURNING CASE WHEN m.digest IS NOT NULL AND m.event IS DISTINCT FROM 'released' THEN greatest(now_ms - s.claimed_at, 0) END AS took
    )
    SELECT array_agg(m.from_state) AS sources, array_agg(m.to_state + {BUSINESS} * m.business::integer) AS targets,
           bool_or(coalesce(m.output, m.exception, m.signal) IS NOT NULL) AS details,
           bool_or(m.event IS NOT NULL OR m.digest IS NULL) AS history, min(m.due_at) AS first_due,
           bool_or(m.to_state >= {SUCCEEDED} AND m.lane IS NOT NULL) AS lanes,
           array_agg(m.job) FILTER (WHERE m.to_state >= {SUCCEEDED} AND m.flags & {KEY_WHILE_LIVE} <> 0) AS keys,
           array_agg(m.job) FILTER (WHERE m.to_state = {SUCCEEDED} AND m.output IS NULL AND m.flags & {HAS_DETAILS} <> 0) AS cleared,
           array_agg(m.job) FILTER (WHERE m.to_state = {CANCELLED}) AS cancelled,
           (SELECT true FROM acta.links l WHERE l.source BETWEEN min(m.job) AND max(m.job) ORDER BY l.source LIMIT 1) AS may_be_linked,
           array_agg(m.job) FILTER (WHERE m.signal IN {FOR_CHILDREN}) AS parents,
           count(*) FILTER (WHERE m.event = 'retried' OR (m.digest IS NULL AND m.from_state IN ({CLAIMED}, {RUNNING}) AND m.to_state = {READY}))
               || (SELECT ARRAY[0, 0, count(d.took), sum(d.took)::bigint] FROM moved d) AS measures
    INTO needs FROM unnest(moves) m;
    PERFORM acta._count(space.ns, now_ms, needs.sources, needs.targets, needs.measures);
    IF needs.first_due < space.due_from THEN
        PERFORM acta._lower_due_from(space.ns, needs.first_due);
    END IF;
    IF needs.details THEN
        INSERT INTO acta.details AS d (job, output, exception, wait)
        SELECT m.job, m.output, m.exception, m.signal FROM unnest(moves) m WHERE coalesce(m.output, m.exception, m.signal) IS NOT NULL
        ON CONFLICT (job) DO UPDATE
        SET output = excluded.output, wait = excluded.wait,
            exception = CASE WHEN excluded.wait IS NULL THEN excluded.exception ELSE d.exception END;
    END IF;
    IF needs.cleared IS NOT NULL THEN
        UPDATE acta.details d SET exception = NULL WHERE d.job = ANY (needs.cleared) AND d.exception IS NOT NULL;
        PERFORM acta._drop_empty_details(needs.cleared);
    END IF;
    IF needs.history THEN
        INSERT INTO acta.events (ns, job, at, kind, fence, actor, run_at, exception)
        SELECT space.ns, m.job, now_ms, e.* FROM unnest(moves) m CROSS JOIN LATERAL (
            SELECT m.event, m.fence, m.holder, CASE WHEN m.to_state = {SCHEDULED} THEN m.due_at END, m.exception WHERE m.digest IS NOT NULL
            UNION ALL
            SELECT 'lease-lost', m.fence, m.holder, NULL, NULL WHERE m.digest IS NULL AND m.from_state IN ({CLAIMED}, {RUNNING})
            UNION ALL
            SELECT m.event, NULL, NULL, NULL, NULL WHERE m.digest IS NULL) e
        WHERE e.event IS NOT NULL;
    END IF;
    IF needs.may_be_linked OR needs.cancelled IS NOT NULL OR needs.parents IS NOT NULL THEN
        PERFORM acta._announce(ARRAY(SELECT m.job FROM unnest(moves) m WHERE m.to_state >= {SUCCEEDED}), needs.parents, coalesce(needs.cancelled, '{}'));
    END IF;
    IF needs.keys IS NOT NULL THEN
        PERFORM acta._release_keys(space.ns, needs.keys);
    END IF;
    IF needs.lanes AND space.policy ->> 'onLaneFailure' = 'hold' THEN
        moves := acta._hold_lanes(moves);
    END IF;
    IF needs.lanes THEN
        PERFORM acta._leave_lanes(space, moves, now_ms);
    END IF;
END $$;

-- Records that jobs left the counters in `sources` and entered those in `targets`. A counter is a state, plus the
-- flag of a business exception.
CREATE OR REPLACE FUNCTION acta._count(of_ns integer, now_ms bigint, sources integer[], targets integer[], measured bigint[] DEFAULT NULL)
RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    deltas integer[] := array_fill(0, ARRAY[{FAILED} + {BUSINESS} + 1]);
    counter integer;
BEGIN
    IF sources <> targets THEN
        FOREACH counter IN ARRAY ARRAY[{BLOCKED}, {READY}, {SCHEDULED}, {CLAIMED}, {RUNNING}, {WAITING}, {SUCCEEDED}, {FAILED},
                                       {CANCELLED}, {FAILED} + {BUSINESS}] LOOP
            deltas[counter + 1] := cardinality(array_positions(targets, counter)) - cardinality(array_positions(sources, counter));
        END LOOP;
        INSERT INTO acta.changes (ns, at, amounts, measures) VALUES (of_ns, now_ms, deltas, measured);
    END IF;
END $$;

CREATE OR REPLACE FUNCTION acta._drop_empty_details(of_jobs bigint[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    WITH dropped AS (
        DELETE FROM acta.details d
        WHERE d.job = ANY (of_jobs) AND num_nonnulls(d.wait, d.progress, d.started_at, d.output, d.exception) = 0
        RETURNING d.job)
    UPDATE acta.standing s SET flags = s.flags & ~{HAS_DETAILS} WHERE s.job = ANY (ARRAY(SELECT d.job FROM dropped d));
END $$;

CREATE OR REPLACE FUNCTION acta._system_exception(code text, message text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$ SELECT '{"kind":"system","message":"' || message || '","code":"' || code || '"}' $$;

-- Saves the signal that has ended a wait as the job's next `wait:<n>` step. `received` is null for a timeout.
CREATE OR REPLACE FUNCTION acta._log_wait(of_job bigint, signal_name text, received text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acta.steps (job, name, value)
    SELECT of_job, 'wait:' || (SELECT count(*) + 1 FROM acta.steps t WHERE t.job = of_job AND t.name LIKE 'wait:%'),
           '{"signal":"' || signal_name || '",' || coalesce('"payload":' || received, '"timedOut":true') || '}';
END $$;
