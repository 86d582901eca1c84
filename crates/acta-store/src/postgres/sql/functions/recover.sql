-- What time alone changes: delays and waits that end, leases and jobs that expire.

-- Moves the jobs that became due from `since` on, and returns them in order. It never waits for a lock.
CREATE OR REPLACE FUNCTION acta._recover(space acta.namespaces, since bigint, now_ms bigint,
                                         contact bigint[] DEFAULT NULL) RETURNS bigint[]
LANGUAGE plpgsql AS $$
DECLARE
    max_lost bigint := coalesce((space.policy ->> 'maxLostLeases')::bigint, {MAX_LOST_LEASES});
    moves acta.move[];
BEGIN
    moves := ARRAY(
        SELECT ROW(s.job, s.ctid, s.flags, s.state, s.fence, s.claimed_at, s.claimed_by, s.lane,
                   CASE WHEN w.seconds > 0 THEN s.state
                        WHEN r.delay > 0 THEN {SCHEDULED} WHEN e.code IS NULL OR r.delay = 0 THEN {READY}
                        WHEN e.code = 'cancelled' THEN {CANCELLED} ELSE {FAILED} END,
                   NULL, CASE WHEN e.code = 'timeout' THEN {TIMED_OUT_MARK} END, NULL,
                   CASE WHEN s.state = {WAITING} AND e.code IS NULL THEN 'wait-timed-out'
                        WHEN r.delay IS NOT NULL THEN 'retried' WHEN e.code = 'timeout' THEN 'failed'
                        ELSE nullif(e.code, 'lease-lost') END,
                   acta._system_exception(e.code, CASE e.code WHEN 'expired' THEN 'not claimed before it expired'
                                                              WHEN 'cancelled' THEN 'cancelled; the lease expired'
                                                              WHEN 'timeout' THEN '{TIMED_OUT}'
                                                              ELSE 'lease lost ' || CASE s.lost_leases
                                                                  WHEN 0 THEN 'once'
                                                                  ELSE s.lost_leases + 1 || ' times' END END),
                   NULL, CASE WHEN r.delay > 0 THEN least(now_ms + r.delay, {MAX_TIME}) END, false, false,
                   false)::acta.move
        FROM acta.standing s CROSS JOIN LATERAL (SELECT CASE
            WHEN {IS_HELD} AND {HAS_KNOWN_HOLDER} THEN acta._seconds_left(s, contact, now_ms) ELSE 0 END AS seconds) w
        CROSS JOIN LATERAL (SELECT CASE
            WHEN {IS_EXPIRED} THEN 'expired'
            WHEN {IS_HELD} AND s.flags & {CANCEL_REQUESTED} <> 0 THEN 'cancelled'
            WHEN {IS_HELD} AND s.lease_expires_at >= s.wait_until AND {IS_TIMED_BY_HOLDER} IS NOT TRUE THEN 'timeout'
            WHEN {IS_HELD} AND s.lost_leases >= max_lost THEN 'lease-lost' END AS code) e
        -- The back-off of an attempt that has timed out, if the job is retried.
        CROSS JOIN LATERAL (SELECT CASE
            WHEN e.code = 'timeout' AND s.flags & {NOT_RETRYABLE} = 0
            THEN acta._delay_after_timeout(s) END AS delay) r
        WHERE s.ns = space.ns AND s.due_at BETWEEN since AND now_ms AND s.arriving IS NULL AND {MAY_RECOVER}
          AND w.seconds IS NOT NULL AND (e.code IS NULL OR acta._try_lock_to_end(s))
          AND CASE WHEN e.code = 'timeout' AND space.policy ? 'breaker' THEN acta._try_lock_gate(space.path)
                   ELSE true END
        ORDER BY s.due_at, s.place LIMIT {MAX_DUE}
        FOR UPDATE OF s SKIP LOCKED);
    IF cardinality(moves) > 0 THEN
        moves := acta._spare_holders(moves, contact, now_ms);
    END IF;
    IF cardinality(moves) = 0 THEN
        RETURN '{}';
    ELSIF space.policy ? 'breaker' THEN
        moves := acta._trip(space, moves, now_ms);
    END IF;
    PERFORM acta._apply(space, moves, now_ms);
    PERFORM acta._end_waits(array_agg(m.job)) FROM unnest(moves) m WHERE m.from_state = {WAITING} HAVING count(*) > 0;
    RETURN ARRAY(SELECT m.job FROM unnest(moves) m);
END $$;

-- Records that the waits of these jobs have timed out.
CREATE OR REPLACE FUNCTION acta._end_waits(of_jobs bigint[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acta._log_wait(d.job, d.wait, NULL) FROM acta.details d
    WHERE d.job = ANY (of_jobs) AND d.wait NOT IN {FOR_CHILDREN} AND d.wait NOT IN {FOR_ANY_SIGNAL};
    UPDATE acta.details d SET wait = NULL WHERE d.job = ANY (of_jobs);
    PERFORM acta._drop_empty_details(of_jobs);
END $$;

-- The seconds that one of Acta's workers has left to report after its lease has expired, or null if it may be unable
-- to (acta-core: rules::silence). `contact` has the start and the end of both periods of a Contact, and its patience.
CREATE OR REPLACE FUNCTION acta._seconds_left(s acta.standing, contact bigint[], now_ms bigint) RETURNS bigint
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    heard_at constant bigint := coalesce(s.settled_run_at, s.claimed_at);
    silent_since constant bigint := CASE WHEN s.settled & {COUNTDOWN} <> 0 THEN heard_at ELSE s.lease_expires_at END;
    needs_server constant boolean := s.settled & {BEHIND_SERVER} <> 0 AND now_ms - silent_since < {SERVER_PATIENCE_MS};
    seen constant bigint[] := CASE WHEN needs_server THEN contact[3:4] ELSE contact[1:2] END;
    report_ms constant bigint := CASE WHEN {LEASE_LIMIT} <= s.lease_expires_at THEN {MAX_REPORT_MS} ELSE least(
        greatest(s.lease_expires_at - heard_at, {MIN_REPORT_MS}), {MAX_REPORT_MS}) END;
BEGIN
    IF needs_server AND seen[1] IS NULL THEN
        RETURN NULL;
    ELSIF s.settled & {COUNTDOWN} <> 0 THEN
        RETURN ((s.settled & {COUNTDOWN}) >> {COUNTDOWN_SHIFT}) - 1;
    ELSIF seen[1] IS NULL THEN
        RETURN report_ms / 1000;
    END IF;
    RETURN (report_ms - greatest(least(seen[2], now_ms) - greatest(seen[1], now_ms - report_ms), 0)) / 1000;
END $$;

-- Extends the leases of the moves that keep their state, and returns the other moves. A lease that one of Acta's
-- workers does lose is counted, so that it uses no attempt.
CREATE OR REPLACE FUNCTION acta._spare_holders(moves acta.move[], contact bigint[], now_ms bigint) RETURNS acta.move[]
LANGUAGE plpgsql AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM unnest(moves) m WHERE m.from_state IN ({CLAIMED}, {RUNNING})) THEN
        RETURN moves;
    END IF;
    UPDATE acta.standing s
    SET settled = (s.settled & ~{COUNTDOWN}) | (acta._seconds_left(s, contact, now_ms) << {COUNTDOWN_SHIFT}),
        lease_expires_at = least(now_ms + 1000, {MAX_TIME}), due_at = least(now_ms + 1000, {MAX_TIME})
    FROM unnest(moves) m WHERE s.ctid = m.at AND m.to_state = m.from_state;
    PERFORM acta._count_free_run(m.job, 'worker-lost', NULL) FROM unnest(moves) m, acta.standing s
    WHERE s.ctid = m.at AND m.to_state = {READY} AND acta._is_lost(m) AND {HAS_KNOWN_HOLDER};
    RETURN ARRAY(SELECT m FROM unnest(moves) m WHERE m.to_state <> m.from_state);
END $$;

-- The back-off of an attempt that has timed out, or null if it was the last.
CREATE OR REPLACE FUNCTION acta._delay_after_timeout(s acta.standing) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
DECLARE
    attempts constant integer := acta._attempts_since_step(s.job, s.fence, s.attempts);
BEGIN
    RETURN (SELECT acta._backoff_delay(j.backoff, attempts) FROM acta.jobs j
            WHERE j.job = s.job AND acta._has_attempts_left(s.job, attempts, s.max_attempts));
END $$;

-- Locks the key and the lane that ending this job changes, if that needs no waiting.
CREATE OR REPLACE FUNCTION acta._try_lock_to_end(s acta.standing) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    freed text := (SELECT j.dedup_key FROM acta.jobs j WHERE j.job = s.job AND s.flags & {KEY_WHILE_LIVE} <> 0);
BEGIN
    RETURN (EXISTS (SELECT FROM acta.keys k WHERE k.ns = s.ns AND k.key = freed FOR UPDATE SKIP LOCKED)
            OR NOT EXISTS (SELECT FROM acta.keys k WHERE k.ns = s.ns AND k.key = freed))
       AND (s.lane IS NULL OR EXISTS (SELECT FROM acta.lanes l WHERE l.lane = s.lane FOR UPDATE SKIP LOCKED));
END $$;

-- Recovers a whole queue without claiming. `admits` is as in acta.request.
CREATE OR REPLACE FUNCTION acta._recover_queue(queue text, admits boolean, now_ms bigint,
                                               contact bigint[] DEFAULT NULL) RETURNS bigint[]
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    space namespaces := _open(queue);
    changed bigint[];
BEGIN
    PERFORM _admit(space.ns, now_ms) WHERE admits;
    now_ms := _now(now_ms);
    changed := _recover(space, _since(space.due_from, space.marked_at, now_ms), now_ms, contact);
    RETURN changed || (_follow(space, now_ms, true)).changed;
END $$;
