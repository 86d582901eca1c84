-- What time alone changes: delays and waits that end, leases and jobs that expire.

-- Moves the jobs that became due from `since` on, and returns them in order. It never waits for a lock.
CREATE OR REPLACE FUNCTION acta._recover(space acta.namespaces, since bigint, now_ms bigint) RETURNS bigint[]
LANGUAGE plpgsql AS $$
DECLARE
    max_lost bigint := coalesce((space.policy ->> 'maxLostLeases')::bigint, {MAX_LOST_LEASES});
    moves acta.move[];
    timed_out bigint[];
BEGIN
    moves := ARRAY(
        SELECT ROW(s.job, s.ctid, s.flags, s.state, s.fence, s.claimed_at, s.claimed_by, s.lane,
                   CASE WHEN r.delay > 0 THEN {SCHEDULED} WHEN e.code IS NULL OR r.delay = 0 THEN {READY}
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
            WHEN {IS_EXPIRED} THEN 'expired'
            WHEN {IS_HELD} AND s.flags & {CANCEL_REQUESTED} <> 0 THEN 'cancelled'
            WHEN {IS_HELD} AND s.lease_expires_at >= s.wait_until AND s.settled IS DISTINCT FROM {TIMED_BY_HOLDER}
                THEN 'timeout'
            WHEN {IS_HELD} AND s.lost_leases >= max_lost THEN 'lease-lost' END AS code) e
        -- The back-off of an attempt that has timed out, if the job is retried.
        CROSS JOIN LATERAL (SELECT CASE
            WHEN e.code = 'timeout' AND s.flags & {NOT_RETRYABLE} = 0 AND s.attempts < s.max_attempts
            THEN acta._backoff_of(s.job, s.attempts) END AS delay) r
        WHERE s.ns = space.ns AND s.due_at BETWEEN since AND now_ms AND s.arriving IS NULL AND {MAY_RECOVER}
          AND (e.code IS NULL OR acta._try_lock_to_end(s))
          AND CASE WHEN e.code = 'timeout' AND space.policy ? 'breaker' THEN acta._try_lock_gate(space.path)
                   ELSE true END
        ORDER BY s.due_at, s.place LIMIT {MAX_DUE}
        FOR UPDATE OF s SKIP LOCKED);
    IF cardinality(moves) = 0 THEN
        RETURN '{}';
    ELSIF space.policy ? 'breaker' THEN
        moves := acta._trip(space, moves, now_ms);
    END IF;
    PERFORM acta._apply(space, moves, now_ms);
    timed_out := ARRAY(SELECT m.job FROM unnest(moves) m WHERE m.from_state = {WAITING});
    IF timed_out <> '{}' THEN
        PERFORM acta._log_wait(d.job, d.wait, NULL) FROM acta.details d
        WHERE d.job = ANY (timed_out) AND d.wait NOT IN {FOR_CHILDREN} AND d.wait NOT IN {FOR_ANY_SIGNAL};
        UPDATE acta.details d SET wait = NULL WHERE d.job = ANY (timed_out);
        PERFORM acta._drop_empty_details(timed_out);
    END IF;
    RETURN ARRAY(SELECT m.job FROM unnest(moves) m);
END $$;

CREATE OR REPLACE FUNCTION acta._backoff_of(of_job bigint, attempts integer) RETURNS bigint
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN acta._backoff_delay((SELECT j.backoff FROM acta.jobs j WHERE j.job = of_job), attempts);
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
CREATE OR REPLACE FUNCTION acta._recover_queue(queue text, admits boolean, now_ms bigint) RETURNS bigint[]
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    space namespaces := _open(queue);
    changed bigint[];
BEGIN
    PERFORM _admit(space.ns, now_ms) WHERE admits;
    now_ms := _now(now_ms);
    changed := _recover(space, _since(space.due_from, space.marked_at, now_ms), now_ms);
    RETURN changed || (_follow(space, now_ms, true)).changed;
END $$;
