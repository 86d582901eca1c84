-- Settling, as in acta-core's rules::settle.

-- Settles a wave and returns an answer for each settlement, in order.
--
-- `randoms` replaces random() for jitter. An answer's `fault` is that of acta._fence_fault, or 'other' for a claim that
-- was settled with another outcome. With `admits`, pending lane members are attached for a claim that follows.
--
-- Without `frees_jobs`, the wave has changed nothing for the queue's other jobs, except through acta._announce.
CREATE OR REPLACE FUNCTION acta._settle_wave(queue text, wave acta.settlement[], randoms bigint[], now_ms bigint,
                                             admits boolean, OUT answers acta.settled[], OUT frees_jobs boolean)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    space constant namespaces := _open(queue);
    -- Lock keys, then lanes, then rows, each in order, as every writer does.
    known constant record := _lock_surroundings(space.ns, wave, admits, now_ms);
    lanes constant text[] := known.lanes;
    moves acta.move[];
    m acta.move;
BEGIN
    answers := array_fill(NULL::acta.settled, ARRAY[cardinality(wave)]);
    frees_jobs := known.has_others OR space.policy ?| '{limits,breaker}';
    now_ms := _now(now_ms);
    moves := _lock_held(wave, known.rows);
    IF known.has_others OR space.policy ? 'breaker' THEN
        moves := _judge_wave(space, wave, moves, randoms, now_ms);
    END IF;
    FOREACH m IN ARRAY moves LOOP
        answers[m.nth] := ROW(NULL, m.to_state, m.due_at, m.fence, NULL, m.drew)::acta.settled;
        -- A job that was claimed before may be a suspect, which keeps other jobs from its robot.
        frees_jobs := frees_jobs OR m.lane IS NOT NULL OR m.fence > 1;
        -- A job without a lane may have been given one since, for its successor; see acta._debounce_key.
        CONTINUE WHEN m.lane IS NULL OR lanes[m.nth] IS NOT NULL;
        PERFORM FROM lanes l WHERE l.lane = m.lane FOR UPDATE;
    END LOOP;
    IF cardinality(moves) > 0 THEN
        PERFORM _apply(space, moves, now_ms);
    END IF;
    IF cardinality(moves) < cardinality(wave) THEN
        PERFORM _await_standbys();
        answers := _with_unchanged(answers, wave, known.rows);
    END IF;
END $$;

CREATE OR REPLACE FUNCTION acta._end_claims(queue text, wave acta.settlement[], randoms bigint[] DEFAULT NULL,
                                            now_ms bigint DEFAULT NULL, admits boolean DEFAULT false)
RETURNS acta.settled[]
LANGUAGE sql AS $$ SELECT (acta._settle_wave(queue, wave, randoms, now_ms, admits)).answers $$;

-- Locks the keys and lanes that settling these jobs may change. Returns the jobs' rows, with null for an unknown id,
-- their lanes, and whether the wave has other outcomes than success.
CREATE OR REPLACE FUNCTION acta._lock_surroundings(of_ns integer, wave acta.settlement[], admits boolean, now_ms bigint,
                                                   OUT rows bigint[], OUT lanes text[], OUT has_others boolean)
LANGUAGE plpgsql AS $$
DECLARE
    arrived constant text[] := CASE WHEN admits THEN acta._arrivals(of_ns) END;
    keyed bigint[];
BEGIN
    SELECT array_agg(j.job), array_agg(j.lane), array_agg(j.job) FILTER (WHERE j.dedup_key IS NOT NULL),
           bool_or(w.outcome <> {SUCCESS})
    INTO rows, lanes, keyed, has_others
    FROM unnest(wave) w LEFT JOIN LATERAL acta._find(of_ns, w.job, w.id) j ON true;
    IF keyed IS NOT NULL THEN
        keyed := ARRAY(SELECT s.job FROM acta.standing s WHERE s.job = ANY (keyed) AND s.flags & {KEY_WHILE_LIVE} <> 0)
                 || CASE WHEN has_others THEN ARRAY(SELECT j.job FROM acta.jobs j WHERE j.job = ANY (keyed)
                                                    AND acta._attributes(j.attributes) ? 'withdrawn') END;
    END IF;
    IF keyed <> '{}' THEN
        PERFORM FROM (SELECT j.dedup_key FROM acta.jobs j WHERE j.job = ANY (keyed) ORDER BY 1) w,
                     LATERAL (SELECT FROM acta.keys k WHERE k.ns = of_ns AND k.key = w.dedup_key FOR UPDATE) k;
    END IF;
    IF arrived IS NOT NULL THEN
        PERFORM acta._lock_lanes(of_ns, arrived || lanes);
        PERFORM acta._admit_into(of_ns, arrived, {MAX_ADMITTED}, acta._now(now_ms));
        PERFORM acta._drop_unused_lanes(of_ns, arrived || lanes);
    ELSIF array_remove(lanes, NULL) <> '{}' THEN
        PERFORM FROM (SELECT n COLLATE "C" AS name FROM unnest(array_remove(lanes, NULL)) n ORDER BY 1) w,
                     LATERAL (SELECT FROM acta.lanes l WHERE l.ns = of_ns AND l.name = w.name FOR UPDATE) l;
    END IF;
END $$;

-- Locks the rows of the held jobs. Returns a move for the first valid settlement of each, as if that were a success.
CREATE OR REPLACE FUNCTION acta._lock_held(wave acta.settlement[], rows bigint[]) RETURNS acta.move[]
LANGUAGE plpgsql AS $$
BEGIN
    RETURN ARRAY(
        SELECT DISTINCT ON (w.job)
               ROW(w.job, s.ctid, s.flags, s.state, s.fence, s.claimed_at, s.claimed_by, s.lane, {SUCCEEDED}, w.nth,
                   w.digest, w.detail, NULL, NULL, NULL, NULL, false, false, false)::acta.move
        FROM (SELECT rows[g.ordinality] AS job, g.ordinality AS nth, g.fence, g.robot, g.digest, g.detail
              FROM unnest(wave) WITH ORDINALITY g ORDER BY 1, 2) w, LATERAL (
            SELECT s.ctid, s.flags, s.state, s.fence, s.claimed_at, s.claimed_by, s.lane FROM acta.standing s
            -- A settlement with an old fence does not wait for the row.
            WHERE s.job = w.job AND {IS_HELD} AND acta._fence_fault(s.fence, s.claimed_by, w.fence, w.robot) IS NULL
            FOR UPDATE) s
        ORDER BY w.job, w.nth);
END $$;

-- Decides the moves in the order of the wave, and lets the breaker count them. A success wins over a cancel request.
CREATE OR REPLACE FUNCTION acta._judge_wave(space acta.namespaces, wave acta.settlement[], moves acta.move[],
                                            randoms bigint[], now_ms bigint) RETURNS acta.move[]
LANGUAGE plpgsql AS $$
DECLARE
    m acta.move;
    draws integer := 0;
    judged acta.move[] := array_fill(NULL::acta.move, ARRAY[cardinality(wave)]);
BEGIN
    FOREACH m IN ARRAY moves LOOP
        judged[m.nth] := m;
    END LOOP;
    FOR i IN 1 .. cardinality(wave) LOOP
        CONTINUE WHEN (wave[i]).outcome = {SUCCESS} OR judged[i] IS NULL;
        judged[i] := CASE (wave[i]).outcome
            WHEN {INTERRUPTION} THEN acta._interrupt(space, judged[i], wave[i], randoms[draws + 1], now_ms)
            ELSE acta._judge(space.path, judged[i], wave[i], randoms[draws + 1], now_ms) END;
        IF (wave[i]).outcome IN ({WAIT}, {SNOOZE}) AND (judged[i]).refund AND (judged[i]).fence > 1 THEN
            PERFORM acta._save_attribute((judged[i]).job, 'interruptions', acta._lost_runs((judged[i]).job));
        END IF;
        draws := draws + (judged[i]).drew::integer;
    END LOOP;
    judged := array_remove(judged, NULL);
    RETURN CASE WHEN space.policy ? 'breaker' THEN acta._trip(space, judged, now_ms) ELSE judged END;
END $$;

-- Decides the move for any outcome but a success.
CREATE OR REPLACE FUNCTION acta._judge(queue text, m acta.move, given acta.settlement, random_bits bigint,
                                       now_ms bigint) RETURNS acta.move
LANGUAGE plpgsql AS $$
DECLARE
    job record;
BEGIN
    m.output := NULL;
    m.exception := CASE WHEN given.outcome IN ({SYSTEM_FAILURE}, {BUSINESS_FAILURE}) THEN given.detail END;
    IF given.outcome = {CANCEL} OR m.flags & {CANCEL_REQUESTED} <> 0 THEN
        m.event := 'cancelled';
        m.exception := coalesce(m.exception, acta._system_exception('cancelled', 'cancelled; the robot stopped'));
    ELSIF given.outcome = {RELEASE} THEN
        m.event := 'released';
    ELSIF given.outcome = {WAIT} AND given.detail IS NOT NULL THEN
        -- The claim then leaves no history entry, so the signal's step keeps its times.
        IF NOT acta._take_signal(m.job, given.detail, m.fence, m.claimed_at, now_ms) THEN
            m.event := 'waited';
            m.signal := given.detail;
            m.due_at := given.time_ms;
        END IF;
    ELSIF given.outcome IN ({WAIT}, {SNOOZE}) THEN
        m.event := 'snoozed';
        m.due_at := CASE WHEN given.time_ms > now_ms THEN given.time_ms END;
    ELSE
        SELECT acta._attempts_since_step(m.job, m.fence, s.attempts) AS attempts, s.max_attempts, j.* INTO job
        FROM acta.standing s, LATERAL (SELECT o.ns, o.id, o.dedup_key, o.backoff, o.attributes FROM acta.jobs o
                                       WHERE o.job = m.job OFFSET 0) j
        WHERE s.ctid = m.at;
        -- Its import was cancelled (acta-core: Rules::make_way).
        IF acta._attributes(job.attributes) ? 'withdrawn' THEN
            m.event := 'cancelled';
            IF NOT EXISTS (SELECT FROM acta.steps t WHERE t.job = m.job) THEN
                DELETE FROM acta.keys k WHERE k.ns = job.ns AND k.key = job.dedup_key AND k.id = job.id;
                m.exception := acta._system_exception('import-cancelled',
                                                      'the attempt failed after its import was cancelled');
            END IF;
        -- A final failure has a negative delay.
        ELSIF m.flags & {NOT_RETRYABLE} <> 0 OR given.time_ms < 0
              OR (given.outcome = {BUSINESS_FAILURE} AND (acta._family(queue)).business_is_final) THEN
            m.event := 'failed';
            -- So that the breaker gives the job no free run either.
            m.flags := m.flags | {NOT_RETRYABLE};
        ELSE
            m.event := CASE WHEN acta._has_attempts_left(m.job, job.attempts, job.max_attempts) THEN 'retried'
                            ELSE 'failed' END;
        END IF;
        m.drew := m.event = 'retried' AND (given.time_ms IS NOT NULL OR job.backoff IS DISTINCT FROM '"none"');
        IF m.drew THEN
            m.due_at := acta._retry_at(now_ms, given.time_ms, job.backoff, job.attempts, random_bits);
        END IF;
    END IF;
    m.to_state := CASE WHEN m.event = 'cancelled' THEN {CANCELLED} WHEN m.event = 'failed' THEN {FAILED}
                       WHEN m.event = 'waited' THEN {WAITING} WHEN m.due_at IS NULL THEN {READY} ELSE {SCHEDULED} END;
    m.business := given.outcome = {BUSINESS_FAILURE} AND m.to_state = {FAILED};
    m.refund := given.outcome IN ({WAIT}, {SNOOZE}, {RELEASE}) AND m.to_state <> {CANCELLED};
    RETURN m;
END $$;

-- Adds the answers for the settlements that have changed nothing, which are repeats or are refused.
CREATE OR REPLACE FUNCTION acta._with_unchanged(answers acta.settled[], wave acta.settlement[], rows bigint[])
RETURNS acta.settled[]
LANGUAGE plpgsql AS $$
DECLARE
    given acta.settlement;
    s acta.standing;
    earlier record;
    fault text;
BEGIN
    FOR i IN 1 .. cardinality(wave) LOOP
        CONTINUE WHEN (answers[i]).state IS NOT NULL;
        given := wave[i];
        SELECT * INTO s FROM acta.standing o WHERE o.job = rows[i];
        fault := coalesce(acta._fence_fault(s.fence, s.claimed_by, given.fence, given.robot), CASE
            WHEN s.settled >> 4 = given.digest THEN NULL WHEN s.settled >> 4 <> {TIMED_OUT_MARK} THEN 'other'
            ELSE 'lost' END);
        answers[i] := ROW(fault, CASE WHEN fault IS NULL THEN s.settled & 15 ELSE s.state END, s.settled_run_at,
                          s.fence, s.claimed_by, false)::acta.settled;
        CONTINUE WHEN (given.fence < s.fence) IS NOT TRUE;
        earlier := acta._earlier_answer(s.job, given.fence, given.robot, given.outcome, given.detail, given.time_ms);
        IF earlier.state IS NOT NULL THEN
            answers[i] := ROW(NULL, earlier.state, earlier.run_at, s.fence, s.claimed_by, false)::acta.settled;
        END IF;
    END LOOP;
    RETURN answers;
END $$;

-- The answer to the settlement of an earlier claim, if the history shows that it ended in this way (acta-core:
-- rules::repeats).
CREATE OR REPLACE FUNCTION acta._earlier_answer(of_job bigint, of_fence bigint, robot text, outcome smallint,
                                                supplied text, until bigint, OUT state smallint, OUT run_at bigint)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    SELECT CASE WHEN e.kind = 'failed' THEN {FAILED} WHEN e.kind = 'waited' THEN {WAITING}
                WHEN e.run_at IS NULL THEN {READY} ELSE {SCHEDULED} END,
           CASE WHEN e.kind = 'waited' THEN until ELSE e.run_at END
    INTO state, run_at FROM acta.events e
    WHERE e.job = of_job AND e.fence = of_fence AND (robot IS NULL OR e.actor = robot) AND CASE
        WHEN outcome IN ({SYSTEM_FAILURE}, {BUSINESS_FAILURE})
            THEN e.kind IN ('failed', 'retried') AND e.exception = supplied
        WHEN outcome = {INTERRUPTION} THEN e.exception = supplied
        WHEN outcome = {WAIT} AND supplied IS NOT NULL THEN e.kind = 'waited'
        WHEN outcome IN ({WAIT}, {SNOOZE}) THEN e.kind = 'snoozed'
        WHEN outcome = {RELEASE} THEN e.kind = 'released' END;
END $$;

-- Consumes a signal that arrived before its wait, if there is one.
CREATE OR REPLACE FUNCTION acta._take_signal(of_job bigint, signal_name text, by_fence bigint DEFAULT NULL,
                                             started bigint DEFAULT NULL, ended bigint DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    received text;
BEGIN
    DELETE FROM acta.signals g
    WHERE g.signal = (SELECT min(f.signal + 0) FROM acta.signals f
                      WHERE f.job = of_job AND (f.name = signal_name OR signal_name IN {FOR_ANY_SIGNAL}))
    RETURNING g.name, g.payload INTO signal_name, received;
    PERFORM acta._log_wait(of_job, signal_name, received, by_fence, started, ended) WHERE received IS NOT NULL;
    RETURN FOUND;
END $$;

-- The delay after this many attempts, before jitter.
CREATE OR REPLACE FUNCTION acta._backoff_delay(backoff text, attempts integer) RETURNS bigint
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    policy json := coalesce(backoff, {DEFAULT_BACKOFF});
BEGIN
    RETURN CASE WHEN backoff = '"none"' THEN 0 ELSE least(
        greatest(acta._span(policy ->> 'initial'), 1) * 2::numeric ^ least(greatest(attempts - 1, 0), 62),
        greatest(acta._span(policy ->> 'max'), 1)) END;
END $$;

-- When a failed job is retried; null for at once. A delay that was `asked` for is never shortened.
CREATE OR REPLACE FUNCTION acta._retry_at(now_ms bigint, asked bigint, backoff text, attempts integer,
                                          random_bits bigint) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    delay bigint := coalesce(asked, acta._backoff_delay(backoff, attempts));
    jitter bigint := acta._jitter(delay / 10, random_bits);
BEGIN
    RETURN CASE WHEN delay > 0
        THEN least(now_ms + delay + CASE WHEN asked IS NULL THEN jitter ELSE abs(jitter) END, {MAX_TIME}) END;
END $$;

-- Up to a tenth of a delay, either way: `tenth` milliseconds at the most. `random_bits` is an unsigned number.
CREATE OR REPLACE FUNCTION acta._jitter(tenth bigint, random_bits bigint) RETURNS bigint
LANGUAGE sql VOLATILE AS $$
    SELECT CASE WHEN random_bits IS NULL THEN floor(random() * (2 * tenth + 1))::bigint
        ELSE mod(random_bits::numeric + CASE WHEN random_bits < 0 THEN 18446744073709551616 ELSE 0 END,
                 2 * tenth + 1)::bigint END - tenth
$$;
