-- Lanes. A writer locks a lane's row in acta.lanes, and reads its row in acta.lane_sizes in a later statement.

CREATE OR REPLACE FUNCTION acta._lane_size(of_lane bigint) RETURNS TABLE (at tid, live bigint, floor bigint)
LANGUAGE sql STABLE AS $$
    SELECT z.ctid, z.live, z.floor FROM acta.lane_sizes z WHERE z.lane = of_lane ORDER BY z.turn DESC LIMIT 1
$$;

-- Whether a lane has unfinished or pending jobs, or is paused.
CREATE OR REPLACE FUNCTION acta._is_lane_in_use(of_ns integer, of_name text) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (SELECT FROM acta.sized_lanes l WHERE l.ns = of_ns AND l.name = of_name AND (l.live > 0 OR l.paused))
        OR EXISTS (SELECT FROM acta.standing s WHERE s.ns = of_ns AND s.arriving = of_name);
END $$;

-- Locks these lanes in name order, creating the missing ones. To avoid deadlocks, call it before locking any job row.
CREATE OR REPLACE FUNCTION acta._lock_lanes(of_ns integer, names text[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acta.lanes AS l (ns, name)
    SELECT DISTINCT of_ns, u COLLATE "C" FROM unnest(names) u WHERE u IS NOT NULL ORDER BY 2
    ON CONFLICT (ns, name) DO UPDATE SET paused = l.paused WHERE false;
END $$;

-- Deletes lanes, which the caller has locked.
CREATE OR REPLACE FUNCTION acta._drop_lanes(numbers bigint[]) RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
BEGIN
    DELETE FROM lane_sizes z WHERE z.ctid = ANY (ARRAY(SELECT o.at FROM unnest(numbers) n, _lane_size(n) o));
    DELETE FROM lanes l WHERE l.lane = ANY (numbers);
END $$;

-- Deletes those of these lanes that were created only to be locked. The caller has locked them all.
CREATE OR REPLACE FUNCTION acta._drop_unused_lanes(of_ns integer, names text[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM acta.lanes l
    WHERE l.ns = of_ns AND l.name = ANY (names) AND NOT l.paused
      AND (SELECT z.live FROM acta._lane_size(l.lane) z) IS NULL;
END $$;

-- Saves a lane that an operator action has changed.
CREATE OR REPLACE FUNCTION acta._save_lane(of_lane bigint, members bigint, is_paused boolean) RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
BEGIN
    UPDATE lanes l SET paused = is_paused WHERE l.lane = of_lane AND l.paused <> is_paused;
    UPDATE lane_sizes z SET live = members, floor = 0, {COUNT_WRITE}
    WHERE z.ctid = (SELECT o.at FROM _lane_size(of_lane) o);
    IF NOT FOUND THEN
        INSERT INTO lane_sizes (lane, live) VALUES (of_lane, members);
    END IF;
END $$;

-- Appends jobs to their lanes, in order. Returns each job's lane number, whether that lane is paused, and the job's
-- initial state. All three are null for a job without a lane.
CREATE OR REPLACE FUNCTION acta._join_lanes(of_ns integer, lanes text[], run_ats bigint[], now_ms bigint,
                                            OUT numbers bigint[], OUT pauses boolean[], OUT states smallint[])
LANGUAGE plpgsql {INDEX_PLANS} AS $$
BEGIN
    PERFORM acta._lock_lanes(of_ns, lanes);
    now_ms := acta._now(now_ms);
    WITH joined AS (
        SELECT a.nths, a.run_at, l.lane, l.paused, z.at, coalesce(z.live, 0) AS live
        FROM (SELECT i.name, array_agg(i.nth) AS nths, (array_agg(i.run_at))[1] AS run_at
              FROM (SELECT u.name COLLATE "C", u.nth, u.run_at
                    FROM unnest(lanes, run_ats) WITH ORDINALITY u (name, run_at, nth) ORDER BY 1, 2) i
              GROUP BY i.name) a
        LEFT JOIN LATERAL (
            SELECT o.lane, o.paused FROM acta.lanes o WHERE o.ns = of_ns AND o.name = a.name LIMIT 1) l ON true
        LEFT JOIN LATERAL acta._lane_size(l.lane) z ON true
    ), grown AS (
        UPDATE acta.lane_sizes z SET live = z.live + cardinality(j.nths), {COUNT_WRITE}
        FROM joined j WHERE z.ctid = j.at
    ), begun AS (
        INSERT INTO acta.lane_sizes (lane, live)
        SELECT j.lane, cardinality(j.nths) FROM joined j WHERE j.at IS NULL AND j.lane IS NOT NULL
    )
    SELECT array_agg(m.lane), array_agg(m.paused), array_agg(m.state) INTO numbers, pauses, states
    FROM (SELECT j.lane, j.paused,
                 CASE WHEN j.lane IS NULL THEN NULL
                      WHEN j.live > 0 OR n.nth <> j.nths[1] THEN {BLOCKED}
                      WHEN j.run_at > now_ms THEN {SCHEDULED}
                      ELSE {READY} END::smallint AS state
          FROM joined j, unnest(j.nths) n (nth) ORDER BY n.nth) m;
END $$;

-- Appends up to `most` pending jobs to these lanes, which the caller has locked. Returns whether it stopped there.
--
-- An enqueue in an application's transaction must not lock lanes, so its jobs are pending (`arriving`) until this runs.
CREATE OR REPLACE FUNCTION acta._admit_into(of_ns integer, names text[], most integer, now_ms bigint) RETURNS boolean
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    arrived record;
    joined record;
    places bigint[];
    states smallint[];
    has_newer_waiters boolean;
BEGIN
    LOOP
        SELECT array_agg(a.job) AS jobs, array_agg(a.run_at) AS run_ats, array_agg(a.waits) AS waits,
               array_agg(a.name) AS names, min(a.job) AS oldest
        INTO arrived
        FROM (SELECT * FROM (
                  SELECT n.name, s.*
                  FROM (SELECT DISTINCT u COLLATE "C" AS name FROM unnest(names) u ORDER BY 1) n,
                       LATERAL (SELECT s.job, s.run_at, {AWAITS_DEPENDENCIES} AS waits FROM acta.standing s
                                WHERE s.ns = of_ns AND s.arriving = n.name ORDER BY s.job LIMIT most) s
                  LIMIT most) first ORDER BY name, job) a;
        IF arrived.jobs IS NULL THEN
            RETURN false;
        END IF;
        has_newer_waiters := (
            SELECT true FROM acta.links l WHERE l.job > arrived.oldest AND NOT l.is_child AND l.ns = of_ns
            ORDER BY l.job LIMIT 1);
        EXIT WHEN has_newer_waiters IS NULL;
        EXIT WHEN NOT acta._detach_newer_waiters(of_ns, arrived.names, now_ms);
    END LOOP;
    joined := acta._join_lanes(of_ns, arrived.names, arrived.run_ats, now_ms);
    IF has_newer_waiters THEN
        places := acta._places_among_waiters(of_ns, arrived.names, arrived.jobs);
    ELSE
        places := ARRAY(SELECT nextval('acta.numbers') FROM unnest(arrived.jobs));
    END IF;
    states := ARRAY(SELECT CASE WHEN i.waits AND i.state <> {BLOCKED} THEN {WAITING} ELSE i.state END
                    FROM unnest(joined.states, arrived.waits) i (state, waits));
    UPDATE acta.standing s
    SET place = p.place, lane = p.lane, arriving = NULL, state = p.state,
        generation = (SELECT n.generation FROM acta.namespaces n WHERE n.ns = of_ns),
        due_at = least(CASE WHEN p.state = {SCHEDULED} THEN s.run_at END, s.expires_at),
        flags = s.flags | CASE WHEN p.state <> {BLOCKED} AND p.paused THEN {LANE_PAUSED} ELSE 0 END
    FROM unnest(arrived.jobs, places, joined.numbers, joined.pauses, states) p (job, place, lane, paused, state)
    WHERE s.job = p.job;
    PERFORM acta._count(of_ns, now_ms, array_fill({BLOCKED}, ARRAY[cardinality(states)]), states);
    RETURN cardinality(states) = most;
END $$;

-- Whether an advisory lock could be taken now. The error rolls the block back, which releases the lock.
CREATE OR REPLACE FUNCTION acta._is_free(class integer, number integer, is_shared boolean, OUT is_free boolean)
LANGUAGE plpgsql AS $$
BEGIN
    is_free := CASE WHEN is_shared THEN pg_try_advisory_xact_lock_shared(class, number)
                    ELSE pg_try_advisory_xact_lock(class, number) END;
    RAISE no_data_found;
EXCEPTION WHEN no_data_found THEN
    RETURN;
END $$;

-- Those of these lanes in which no application's transaction is replacing a job. It keeps that lane locked until its
-- commit, and the queue's claims must not wait for it.
CREATE OR REPLACE FUNCTION acta._admissible(of_ns integer, names text[]) RETURNS text[]
LANGUAGE plpgsql STRICT AS $$
BEGIN
    IF acta._is_free({REPLACING_LOCK}, of_ns, false) THEN
        RETURN names;
    END IF;
    RETURN (SELECT array_agg(n) FROM unnest(names) n
            WHERE acta._is_free({REPLACED_LANE_LOCK}, hashtext(of_ns || ' ' || n), true));
END $$;

-- The lanes of up to 1,000 pending jobs.
CREATE OR REPLACE FUNCTION acta._arrivals(of_ns integer) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    names constant text[] := ARRAY(SELECT s.arriving FROM acta.standing s WHERE s.ns = of_ns AND s.arriving IS NOT NULL
                                   ORDER BY s.arriving LIMIT {MAX_ADMITTED});
BEGIN
    IF names = '{}' THEN
        RETURN NULL;
    END IF;
    RETURN acta._admissible(of_ns, ARRAY(SELECT DISTINCT n COLLATE "C" FROM unnest(names) n ORDER BY 1));
END $$;

-- Appends some pending jobs to their lanes, and returns whether more may remain. Call it before locking any job row.
CREATE OR REPLACE FUNCTION acta._admit(of_ns integer, now_ms bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    arrived text[] := acta._arrivals(of_ns);
    has_stopped boolean;
BEGIN
    IF arrived IS NULL THEN
        RETURN false;
    END IF;
    PERFORM acta._lock_lanes(of_ns, arrived);
    has_stopped := acta._admit_into(of_ns, arrived, {MAX_ADMITTED}, acta._now(now_ms));
    PERFORM acta._drop_unused_lanes(of_ns, arrived);
    RETURN has_stopped;
END $$;

-- Makes the jobs whose attempt has failed for good hold their lanes (acta-core: rules::lane_holds). Returns the other
-- moves.
CREATE OR REPLACE FUNCTION acta._hold_lanes(moves acta.move[]) RETURNS acta.move[]
LANGUAGE plpgsql AS $$
DECLARE
    holders bigint[] := ARRAY(
        SELECT m.job FROM unnest(moves) m
        WHERE m.to_state = {FAILED} AND m.from_state IN ({CLAIMED}, {RUNNING}) AND m.lane IS NOT NULL);
BEGIN
    IF holders = '{}' THEN
        RETURN moves;
    END IF;
    UPDATE acta.standing s SET prune_at = NULL WHERE s.job = ANY (holders);
    UPDATE acta.lanes l SET held_by = m.job FROM unnest(moves) m WHERE l.lane = m.lane AND m.job = ANY (holders);
    RETURN ARRAY(SELECT m FROM unnest(moves) m WHERE m.job <> ALL (holders));
END $$;

-- Takes the jobs that ended out of their lanes, and promotes the next member where a head ended. A head's flag says
-- whether its lane is paused.
--
-- Each time a lane is deleted and created again, lookups of its name have one more dead row to read. One empty lane in
-- four therefore stays for a while. A name in steady use soon gets such a lane, and most that are used once go
-- immediately.
CREATE OR REPLACE FUNCTION acta._leave_lanes(space acta.namespaces, moves acta.move[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    states smallint[];
    emptied bigint[];
    fair_by text := space.policy ->> 'fairBy';
BEGIN
    WITH shrunk AS (
        SELECT e.lane, z.at, z.live - e.ended AS live, n.at AS next, n.place, n.waits, e.paused,
               z.live = e.ended AND NOT e.paused AND hashint8(e.lane) & 3 <> 0 AS goes
        FROM (SELECT m.lane, count(*) AS ended, bool_or(m.from_state <> {BLOCKED}) AS lost_head,
                     bool_or(m.flags & {LANE_PAUSED} <> 0) AS paused
              FROM unnest(moves) m WHERE m.to_state >= {SUCCEEDED} AND m.lane IS NOT NULL GROUP BY m.lane) e
        CROSS JOIN LATERAL acta._lane_size(e.lane) z
        LEFT JOIN LATERAL (
            SELECT s.at, s.place, {AWAITS_DEPENDENCIES} AS waits FROM (
                (SELECT o.ctid AS at, o.place, o.job, o.flags FROM acta.standing o
                 WHERE o.lane = e.lane AND o.state = {BLOCKED} AND o.place >= z.floor
                 ORDER BY o.place LIMIT 1)
                UNION ALL
                -- Logical replication does not copy sequences, so a later member can have an earlier place.
                (SELECT o.ctid, o.place, o.job, o.flags FROM acta.standing o
                 WHERE o.lane = e.lane AND o.state = {BLOCKED} ORDER BY o.place LIMIT 1)) s
            WHERE e.lost_head AND z.live > e.ended LIMIT 1) n ON true
    ), saved AS (
        UPDATE acta.lane_sizes z
        SET live = j.live, floor = coalesce(j.place, z.floor), {COUNT_WRITE},
            -- Renewed rarely, because a change prevents a heap-only update.
            expires_at = CASE WHEN j.live > 0 OR z.expires_at > now_ms + {LANE_KEPT_FOR} / 2 THEN z.expires_at
                              ELSE now_ms + {LANE_KEPT_FOR} END
        FROM shrunk j WHERE z.ctid = j.at AND NOT j.goes
    ), promoted AS (
        UPDATE acta.standing s
        SET state = CASE WHEN j.waits THEN {WAITING} WHEN s.run_at > now_ms THEN {SCHEDULED} ELSE {READY} END,
            generation = space.generation,
            limit_key = CASE WHEN fair_by IS NOT NULL AND NOT j.waits AND (s.run_at > now_ms) IS NOT TRUE
                             THEN acta._turn_key_of(fair_by, s.priority, s.job) END,
            wait_until = CASE WHEN NOT j.waits AND (s.run_at > now_ms) IS NOT TRUE THEN least(s.due_at, now_ms) END,
            due_at = least(CASE WHEN s.run_at > now_ms AND NOT j.waits THEN s.run_at END, s.due_at),
            flags = s.flags | CASE WHEN j.paused THEN {LANE_PAUSED} ELSE 0 END
        FROM shrunk j WHERE s.ctid = j.next
        RETURNING s.state
    )
    SELECT ARRAY(SELECT p.state FROM promoted p), ARRAY(SELECT j.lane FROM shrunk j WHERE j.goes)
    INTO states, emptied;
    PERFORM acta._count(space.ns, now_ms, array_fill({BLOCKED}, ARRAY[cardinality(states)]), states);
    IF emptied <> '{}' THEN
        PERFORM acta._drop_lanes(emptied);
    END IF;
END $$;

-- Deletes a limited number of lanes that have stayed empty, and returns whether more may remain. It never waits for a
-- lock.
--
-- The first sweep of each hour ignores the watermark, and so finds lanes that were locked or were committed late. An
-- idle ledger leaves the watermark alone.
CREATE OR REPLACE FUNCTION acta._sweep_lanes(is_idle boolean, now_ms bigint) RETURNS boolean
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    since bigint := (
        SELECT CASE WHEN t.lanes_from / 3600000 = now_ms / 3600000 THEN t.lanes_from ELSE 0 END FROM tide t);
    locked bigint[] := ARRAY(
        SELECT l.lane
        FROM (SELECT z.lane FROM lane_sizes z WHERE z.expires_at BETWEEN since AND now_ms ORDER BY z.expires_at) e,
             LATERAL (SELECT o.lane FROM lanes o WHERE o.lane = e.lane FOR UPDATE SKIP LOCKED) l
        LIMIT {MAX_SWEPT});
BEGIN
    IF locked <> '{}' THEN
        PERFORM _drop_lanes(ARRAY(
            SELECT l.lane FROM sized_lanes l WHERE l.lane = ANY (locked) AND l.live = 0 AND NOT l.paused));
        UPDATE lane_sizes z SET expires_at = NULL, {COUNT_WRITE}
        WHERE z.ctid = ANY (ARRAY(SELECT o.at FROM unnest(locked) n, _lane_size(n) o));
    END IF;
    IF cardinality(locked) < {MAX_SWEPT} AND NOT is_idle AND now_ms - since >= {TURN_INTERVAL} THEN
        UPDATE tide SET lanes_from = now_ms;
    END IF;
    RETURN cardinality(locked) = {MAX_SWEPT};
END $$;
