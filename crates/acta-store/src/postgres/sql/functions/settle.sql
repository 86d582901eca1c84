-- Settles a wave and returns one row per settlement, in order. The arrays are parallel.
--
-- `texts` holds the output, the exception or the signal's name; `times` the retry delay or the end of a wait. `randoms`
-- replaces random() for jitter, and `drew` says where one was used. `fault` is that of acta._fence_fault, or 'other' for
-- a claim that was settled with another outcome. With `admits`, pending lane members are attached for a claim that follows.
CREATE OR REPLACE FUNCTION acta._settle(
    queue text, rows bigint[], ids text[], fences bigint[], robots text[], outcomes smallint[], digests bigint[],
    texts text[], times bigint[], randoms bigint[], now_ms bigint, admits boolean
) RETURNS TABLE (fault text, state smallint, run_at bigint, fence bigint, holder text, drew boolean)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
#variable_conflict use_column
DECLARE
    space namespaces := _open(queue);
    business_is_final boolean := (_family(queue)).business_is_final;
    arrived text[] := CASE WHEN admits THEN _arrivals(space.ns) END;
    backoffs text[];
    freed_keys text[];
    lane_names text[];
    had_lanes boolean[];
    moves transition[];
    -- The moves before the breaker has spared any job.
    unspared transition[];
BEGIN
    -- Lock keys, then lanes, then rows, each in order, as every writer does.
    SELECT array_agg(j.job), array_agg(j.backoff), array_agg(j.lane) FILTER (WHERE j.lane IS NOT NULL), array_agg(j.lane IS NOT NULL),
           array_agg(j.dedup_key) FILTER (
               WHERE j.dedup_key IS NOT NULL AND (SELECT s.flags & {KEY_WHILE_LIVE} <> 0 FROM standing s WHERE s.job = j.job))
    INTO rows, backoffs, lane_names, had_lanes, freed_keys
    FROM unnest(rows, ids) i (job, id) LEFT JOIN LATERAL _find(space.ns, i.job, i.id) j ON true;
    IF freed_keys IS NOT NULL THEN
        PERFORM FROM (SELECT k COLLATE "C" AS key FROM unnest(freed_keys) k ORDER BY 1) w,
                     LATERAL (SELECT FROM keys k WHERE k.ns = space.ns AND k.key = w.key FOR UPDATE) k;
    END IF;
    IF arrived IS NOT NULL THEN
        PERFORM _lock_lanes(space.ns, arrived || lane_names);
        PERFORM _admit_into(space.ns, arrived, {MAX_ADMITTED}, _now(now_ms));
        PERFORM _drop_unused_lanes(space.ns, arrived || lane_names);
    ELSIF lane_names IS NOT NULL THEN
        PERFORM FROM (SELECT n COLLATE "C" AS name FROM unnest(lane_names) n ORDER BY 1) w,
                     LATERAL (SELECT FROM lanes l WHERE l.ns = space.ns AND l.name = w.name FOR UPDATE) l;
    END IF;
    now_ms := _now(now_ms);

    WITH held AS (
        -- The first valid settlement of each job. One with an old fence does not wait for the row.
        SELECT DISTINCT ON (i.job) i.*, s.*
        FROM (SELECT * FROM unnest(rows, fences, robots, outcomes, digests, texts, times, backoffs)
                  WITH ORDINALITY i (job, given_fence, robot, outcome, digest, text, time, backoff, nth) ORDER BY job, nth) i
        CROSS JOIN LATERAL (
            SELECT s.ctid AS at, s.state, s.flags, s.lane, s.attempts, s.max_attempts, s.fence, s.claimed_by FROM standing s
            WHERE s.job = i.job AND {IS_HELD} AND _fence_fault(s.fence, s.claimed_by, i.given_fence, i.robot) IS NULL
            FOR UPDATE) s
        ORDER BY i.job, i.nth
    ), judged AS (
        -- A success wins over a cancel request; nothing else does.
        SELECT h.*, CASE
            WHEN outcome = {SUCCESS} THEN NULL
            WHEN outcome = {CANCEL} OR flags & {CANCEL_REQUESTED} <> 0 THEN 'cancelled'
            WHEN outcome = {RELEASE} THEN 'released'
            WHEN outcome = {WAIT} AND text IS NOT NULL THEN CASE WHEN NOT _take_signal(job, text) THEN 'waited' END
            WHEN outcome IN ({WAIT}, {SNOOZE}) THEN 'snoozed'
            WHEN (outcome = {BUSINESS_FAILURE} AND business_is_final) OR flags & {NOT_RETRYABLE} <> 0 OR attempts >= max_attempts THEN 'failed'
            ELSE 'retried' END AS event,
            time IS NOT NULL OR backoff IS DISTINCT FROM '"none"' AS has_jitter
        FROM held h
    ), timed AS (
        SELECT j.*, CASE
            WHEN event = 'retried' AND has_jitter THEN _retry_at(now_ms, time, backoff, attempts,
                randoms[count(*) FILTER (WHERE event = 'retried' AND has_jitter) OVER (ORDER BY nth ROWS UNBOUNDED PRECEDING)])
            WHEN event = 'waited' OR (event = 'snoozed' AND time > now_ms) THEN time END AS due_at
        FROM judged j ORDER BY nth
    )
    SELECT ARRAY(SELECT ROW(
        nth, at, job, lane, flags, state,
        CASE WHEN outcome = {SUCCESS} THEN {SUCCEEDED} WHEN event = 'cancelled' THEN {CANCELLED} WHEN event = 'failed' THEN {FAILED}
             WHEN event = 'waited' THEN {WAITING} WHEN due_at IS NULL THEN {READY} ELSE {SCHEDULED} END,
        outcome = {BUSINESS_FAILURE} AND event = 'failed', due_at,
        outcome IN ({WAIT}, {SNOOZE}, {RELEASE}) AND event IS DISTINCT FROM 'cancelled', digest, fence, claimed_by, event,
        CASE WHEN outcome = {SUCCESS} THEN text END,
        CASE WHEN outcome IN ({SYSTEM_FAILURE}, {BUSINESS_FAILURE}) THEN text
             WHEN event = 'cancelled' THEN _system_exception('cancelled', 'cancelled; the robot stopped') END,
        CASE WHEN event = 'waited' THEN text END)::transition FROM timed)
    INTO moves;
    -- A job without a lane may have been given one since, for its successor; see acta._debounce_key.
    PERFORM FROM unnest(moves) m, LATERAL (SELECT FROM lanes l WHERE l.lane = m.lane FOR UPDATE) l WHERE m.lane IS NOT NULL AND NOT had_lanes[m.nth];
    IF space.policy ? 'breaker' THEN
        unspared := moves;
        moves := _trip(space, moves, now_ms);
    END IF;
    PERFORM _apply(space, moves, now_ms);
    IF cardinality(moves) < cardinality(ids) THEN
        PERFORM _await_standbys();
    END IF;

    -- The settlements that changed nothing are repeats or are refused.
    RETURN QUERY
    SELECT r.fault, r.state, r.run_at, r.fence, r.holder, r.drew FROM (
        SELECT m.nth, NULL AS fault, m.to_state AS state, m.due_at AS run_at, m.fence, NULL AS holder,
               m.event = 'retried' AND CASE WHEN unspared IS NULL THEN coalesce(m.due_at, times[m.nth]) IS NOT NULL ELSE m.nth IN (
                   SELECT u.nth FROM unnest(unspared) u WHERE u.event = 'retried' AND coalesce(u.due_at, times[u.nth]) IS NOT NULL) END AS drew
        FROM unnest(moves) m
        UNION ALL
        SELECT i.nth, CASE WHEN e.state IS NULL THEN f.fault END,
               coalesce(e.state, CASE WHEN f.fault IS NULL THEN (s.settled & 15)::smallint ELSE s.state END),
               CASE WHEN e.state IS NULL THEN s.settled_run_at ELSE e.run_at END, s.fence, s.claimed_by, false
        FROM unnest(rows, fences, robots, digests, outcomes, texts, times) WITH ORDINALITY i (job, fence, robot, digest, outcome, text, time, nth)
        LEFT JOIN LATERAL (SELECT * FROM standing o WHERE o.job = i.job LIMIT 1) s ON true
        LEFT JOIN LATERAL _earlier_answer(CASE WHEN i.fence < s.fence THEN i.job END, i.fence, i.robot, i.outcome, i.text, i.time) e ON true
        CROSS JOIN LATERAL (SELECT coalesce(_fence_fault(s.fence, s.claimed_by, i.fence, i.robot),
            CASE WHEN s.settled >> 4 = i.digest THEN NULL WHEN s.settled >> 4 <> {TIMED_OUT_MARK} THEN 'other' ELSE 'lost' END) AS fault) f
        WHERE cardinality(moves) < cardinality(ids) AND i.nth NOT IN (SELECT m.nth FROM unnest(moves) m)) r
    ORDER BY r.nth;
END $$;

-- The answer to the settlement of an earlier claim, if the history shows that it ended in this way (acta-core: rules::repeats).
CREATE OR REPLACE FUNCTION acta._earlier_answer(of_job bigint, of_fence bigint, robot text, outcome smallint, supplied text, until bigint,
                                                OUT state smallint, OUT run_at bigint)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    SELECT CASE WHEN e.kind = 'failed' THEN {FAILED} WHEN e.kind = 'waited' THEN {WAITING} WHEN e.run_at IS NULL THEN {READY} ELSE {SCHEDULED} END,
           CASE WHEN e.kind = 'waited' THEN until ELSE e.run_at END
    INTO state, run_at FROM acta.events e
    WHERE e.job = of_job AND e.fence = of_fence AND (robot IS NULL OR e.actor = robot) AND CASE
        WHEN outcome IN ({SYSTEM_FAILURE}, {BUSINESS_FAILURE}) THEN e.kind IN ('failed', 'retried') AND e.exception = supplied
        WHEN outcome = {WAIT} AND supplied IS NOT NULL THEN e.kind = 'waited'
        WHEN outcome IN ({WAIT}, {SNOOZE}) THEN e.kind = 'snoozed'
        WHEN outcome = {RELEASE} THEN e.kind = 'released' END;
END $$;

-- Consumes a signal that arrived before its wait, if there is one.
CREATE OR REPLACE FUNCTION acta._take_signal(of_job bigint, signal_name text) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    received text;
BEGIN
    DELETE FROM acta.signals g
    WHERE g.signal = (SELECT min(f.signal + 0) FROM acta.signals f
                      WHERE f.job = of_job AND (f.name = signal_name OR signal_name IN {FOR_ANY_SIGNAL}))
    RETURNING g.name, g.payload INTO signal_name, received;
    PERFORM acta._log_wait(of_job, signal_name, received) WHERE received IS NOT NULL;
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
CREATE OR REPLACE FUNCTION acta._retry_at(now_ms bigint, asked bigint, backoff text, attempts integer, random_bits bigint) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    delay bigint := coalesce(asked, acta._backoff_delay(backoff, attempts));
    jitter bigint := acta._jitter(delay / 10, random_bits);
BEGIN
    RETURN CASE WHEN delay > 0 THEN least(now_ms + delay + CASE WHEN asked IS NULL THEN jitter ELSE abs(jitter) END, {MAX_TIME}) END;
END $$;

-- Up to a tenth of a delay, either way: `tenth` milliseconds at the most. `random_bits` is 64 random bits, without a sign.
CREATE OR REPLACE FUNCTION acta._jitter(tenth bigint, random_bits bigint) RETURNS bigint
LANGUAGE sql VOLATILE AS $$
    SELECT CASE WHEN random_bits IS NULL THEN floor(random() * (2 * tenth + 1))::bigint
        ELSE mod(random_bits::numeric + CASE WHEN random_bits < 0 THEN 18446744073709551616 ELSE 0 END, 2 * tenth + 1)::bigint END - tenth
$$;
