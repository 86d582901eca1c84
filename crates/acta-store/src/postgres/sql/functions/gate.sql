-- What a queue's gate does to claims (acta-core: rules::gate, rules::suspects and rules::reservations).

-- The gate, with all of its members; null if the queue has none.
CREATE OR REPLACE FUNCTION acta._gate(queue text) RETURNS jsonb
LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT acta._empty_gate() || r.value::jsonb FROM acta.records r
            WHERE r.kind = 'gate' AND r.key = queue AND r.expires_at > 0);
END $$;

CREATE OR REPLACE FUNCTION acta._empty_gate() RETURNS jsonb
LANGUAGE sql IMMUTABLE AS $$
    SELECT '{"paused": {}, "apart": {}, "circuits": {}, "cleared": {}, "unstarted": {}}'::jsonb
$$;

-- The part of the name `ROBOT~PROCESS` that outlasts a restart.
CREATE OR REPLACE FUNCTION acta._robot_of(claimer text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$ SELECT coalesce(substring(claimer FROM '^(.+)~'), claimer) $$;

-- The process that a claimer runs in (acta-core: process_of).
CREATE OR REPLACE FUNCTION acta._process_of(claimer text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN claimer LIKE '%~%-%' THEN regexp_replace(claimer, '(~[0-9]*)-[0-9]*$', '\1') ELSE claimer END
$$;

-- The lock that an operator's change of the record takes too. Only that waits for it.
CREATE OR REPLACE FUNCTION acta._try_lock_gate(queue text) RETURNS boolean
LANGUAGE sql AS $$ SELECT pg_try_advisory_xact_lock({RECORD_LOCK}, hashtext(queue)) $$;

-- Replaces the gate unless another transaction is changing it or has done so, and returns whether it is now `changed`.
CREATE OR REPLACE FUNCTION acta._swap_gate(queue text, expected jsonb, changed jsonb) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    expected := coalesce(expected, acta._empty_gate());
    IF changed = expected THEN
        RETURN true;
    ELSIF NOT acta._try_lock_gate(queue) THEN
        RETURN false;
    ELSIF coalesce(acta._gate(queue), acta._empty_gate()) <> expected THEN
        RETURN false;
    ELSIF changed = acta._empty_gate() THEN
        DELETE FROM acta.records r WHERE r.kind = 'gate' AND r.key = queue;
    ELSE
        INSERT INTO acta.records (kind, key, value, expires_at) VALUES ('gate', queue, changed, {MAX_TIME})
        ON CONFLICT (kind, key) DO UPDATE SET value = excluded.value, expires_at = excluded.expires_at;
    END IF;
    RETURN true;
END $$;

CREATE OR REPLACE FUNCTION acta._is_busy(of_ns integer, robot text, now_ms bigint) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT (SELECT true FROM acta.standing s
            WHERE s.ns = of_ns AND s.due_at > now_ms AND {IS_HELD} AND s.claimed_by = robot
            ORDER BY s.due_at LIMIT 1) IS TRUE
$$;

-- The queues in which any worker of the robot's process holds a job.
CREATE OR REPLACE FUNCTION acta._busy_queues(robot text, now_ms bigint) RETURNS SETOF text
LANGUAGE sql STABLE AS $$
    SELECT n.path FROM acta.namespaces n WHERE n.path >= {FIRST_PATH} AND (
        SELECT true FROM acta.standing s
        WHERE s.ns = n.ns AND s.due_at > now_ms AND {IS_HELD}
          AND acta._process_of(s.claimed_by) = acta._process_of(robot)
        ORDER BY s.due_at LIMIT 1)
$$;

-- The job of an entry of `apart`, while it waits for that claim or is held under it.
CREATE OR REPLACE FUNCTION acta._suspect_of(of_ns integer, apart jsonb) RETURNS SETOF acta.standing
LANGUAGE sql STABLE AS $$
    SELECT s.* FROM acta.standing s
    WHERE s.job = (SELECT j.job FROM acta._find(of_ns, acta._row_of(apart ->> 'job'), apart ->> 'job') j)
      AND s.fence - (apart ->> 'fence')::bigint = CASE WHEN s.state = {READY} THEN 0 WHEN {IS_HELD} THEN 1 END
$$;

-- Whether an entry of `apart` still matters (acta-core: Rules::is_current).
CREATE OR REPLACE FUNCTION acta._is_current(of_ns integer, claimer text, apart jsonb, now_ms bigint) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF apart ->> 'home' IS NOT NULL THEN
        RETURN EXISTS (SELECT FROM acta._suspect_of(of_ns, apart) s WHERE s.state = {READY})
           AND EXISTS (SELECT FROM acta._busy_queues(claimer, now_ms));
    END IF;
    RETURN (apart ->> 'since' IS NOT NULL AND (apart ->> 'until')::bigint > now_ms)
        OR EXISTS (SELECT FROM acta._suspect_of(of_ns, apart));
END $$;

-- The entries of the gate of all queues whose suspects still wait or run.
CREATE OR REPLACE FUNCTION acta._reservations(stored jsonb, now_ms bigint) RETURNS jsonb
LANGUAGE plpgsql STRICT AS $$
BEGIN
    RETURN (SELECT jsonb_object_agg(e.key, e.value)
            FROM jsonb_each(stored -> 'apart') e,
                 jsonb_extract_path(acta._gate(e.value ->> 'home'), 'apart', e.key) original
            WHERE (e.value ->> 'until')::bigint > now_ms
              AND (original ->> 'until')::bigint = {MAX_TIME} AND original -> 'job' = e.value -> 'job'
              AND (original ? 'home' OR acta._is_busy(
                  (SELECT n.ns FROM acta.namespaces n WHERE n.path = e.value ->> 'home'), e.key, now_ms)));
END $$;

-- Whether another queue or worker has reserved the claimer's process.
CREATE OR REPLACE FUNCTION acta._is_reserved(reservations jsonb, queue text, claimer text) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM jsonb_each(reservations) e
                   WHERE acta._process_of(e.key) = acta._process_of(claimer)
                     AND (e.key <> claimer OR e.value ->> 'home' <> queue));
END $$;

-- Drops the outdated reservations. If the claimer's entry `apart` is for a last run, reserves its process. Returns
-- false if another transaction is changing them.
CREATE OR REPLACE FUNCTION acta._reserve(queue text, claimer text, apart jsonb, now_ms bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    stored constant jsonb := acta._gate('*');
    reservations jsonb := coalesce(acta._reservations(stored, now_ms), '{}');
BEGIN
    IF (apart ->> 'until')::bigint = {MAX_TIME} AND NOT acta._is_reserved(reservations, queue, claimer) THEN
        reservations := jsonb_set(reservations, ARRAY[claimer], apart || jsonb_build_object(
            'home', queue, 'until', CASE WHEN apart ? 'home' THEN now_ms + {RESERVATION_MS} ELSE {MAX_TIME} END));
    END IF;
    RETURN acta._swap_gate('*', stored, jsonb_set(acta._empty_gate(), '{apart}', reservations));
END $$;

-- Whether a robot is paused, or gets nothing because of a suspect.
CREATE OR REPLACE FUNCTION acta._is_shut_out(of_ns integer, gate jsonb, robot text, now_ms bigint) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    apart jsonb := gate -> 'apart' -> robot;
    lasting text := acta._robot_of(robot);
    -- Those by which an operator can mean it (acta-core: is_named).
    names text[] := ARRAY[robot, lasting, split_part(lasting, '/', 1), substring(lasting FROM '/(.*)')];
BEGIN
    IF gate -> 'paused' ?| names THEN
        RETURN true;
    ELSIF apart ? 'home' THEN
        RETURN acta._is_current(of_ns, robot, apart, now_ms);
    END IF;
    RETURN apart IS NOT NULL AND EXISTS (
        SELECT FROM acta._suspect_of(of_ns, apart) s
        WHERE (apart ->> 'until')::bigint > now_ms
          AND CASE WHEN {IS_HELD} THEN s.claimed_by = robot AND s.lease_expires_at > now_ms
                   ELSE acta._is_busy(of_ns, robot, now_ms) END);
END $$;

-- The time of the next trial, if a job name is suspended for a robot.
CREATE OR REPLACE FUNCTION acta._trial_at(gate jsonb, name text, robot text) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT greatest((gate -> 'circuits' -> (name || ' ') ->> 'trial_at')::bigint,
                    (gate -> 'circuits' -> (name || ' ' || acta._robot_of(robot)) ->> 'trial_at')::bigint)
$$;

-- The numbers of the job names that a claim may take, of those that it wants.
CREATE OR REPLACE FUNCTION acta._narrowed(gate jsonb, robot text, numbers integer[], now_ms bigint) RETURNS integer[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    barred text[] := ARRAY(SELECT split_part(k, ' ', 1) FROM jsonb_object_keys(gate -> 'circuits') k
                           WHERE acta._trial_at(gate, split_part(k, ' ', 1), robot) > now_ms);
BEGIN
    IF barred = '{}' THEN
        RETURN numbers;
    END IF;
    RETURN ARRAY(SELECT n.number FROM (SELECT number, name FROM acta.names UNION ALL SELECT 0, '') n
                 WHERE (numbers IS NULL OR n.number = ANY (numbers)) AND n.name <> ALL (barred));
END $$;

-- Drops from the gate what no longer applies, renews the robot's reservation, and returns the gate. `names` is unused.
-- Only format 13 has the member `aside`, whose jobs return when they are due.
CREATE OR REPLACE FUNCTION acta._tidy_gate(space acta.namespaces, robot text, names text[], now_ms bigint) RETURNS jsonb
LANGUAGE plpgsql AS $$
DECLARE
    stored jsonb := coalesce(acta._gate(space.path), acta._empty_gate());
    gate jsonb;
BEGIN
    IF space.paused THEN
        RETURN stored;
    END IF;
    gate := stored - 'aside' || jsonb_build_object(
        'circuits', (SELECT coalesce(jsonb_object_agg(c.key, c.value), '{}') FROM (
            SELECT * FROM jsonb_each(stored -> 'circuits') e
            WHERE space.policy ? 'breaker' AND (e.value ->> 'at')::bigint + {MEMORY_MS} > now_ms
            ORDER BY e.value -> 'at' DESC, e.key COLLATE "C" LIMIT {MAX_CIRCUITS}) c),
        'cleared', (SELECT coalesce(jsonb_object_agg(e.key, e.value), '{}') FROM jsonb_each(stored -> 'cleared') e
                    WHERE space.policy ? 'breaker' AND e.value::bigint + {MEMORY_MS} > now_ms),
        'apart', (SELECT coalesce(jsonb_object_agg(e.key, e.value), '{}') FROM jsonb_each(stored -> 'apart') e
                  WHERE acta._is_current(space.ns, e.key, e.value, now_ms)),
        'unstarted', (SELECT coalesce(jsonb_object_agg(e.key, e.value), '{}') FROM jsonb_each(stored -> 'unstarted') e
                      WHERE (e.value ->> 'until')::bigint > now_ms));
    -- If this fails, a later claim comes to the same result.
    PERFORM acta._swap_gate(space.path, stored, gate);
    PERFORM acta._reserve(space.path, robot, gate -> 'apart' -> robot, now_ms);
    RETURN gate;
END $$;

-- How many jobs a claim may take if the first is a suspect, and the claimer's new entry of `apart`. `lost` are the
-- jobs' numbers of lost leases (acta-core: Rules::admit_suspects).
CREATE OR REPLACE FUNCTION acta._admit_suspects(space acta.namespaces, INOUT apart jsonb, claimer text, id text,
                                                fence bigint, lost integer[], now_ms bigint, OUT most integer)
LANGUAGE plpgsql AS $$
DECLARE
    since bigint := CASE WHEN (apart ->> 'losses')::integer >= lost[1] THEN apart ->> 'since' END;
    level constant integer := CASE WHEN since IS NULL THEN lost[1] ELSE (apart ->> 'losses')::integer END;
    losses integer := lost[1];
    suspect jsonb := jsonb_build_object('job', id, 'fence', fence);
    is_last constant boolean := level >= least((space.policy ->> 'maxLostLeases')::bigint, {MAX_LOST_LEASES});
    probation constant bigint := CASE WHEN NOT is_last THEN {PROBATION_MS} * 6 ^ (level - {APART_AFTER}) END;
    survived constant bigint := greatest((now_ms - since) / probation, 0);
    until bigint := {MAX_TIME};
    is_only_claim boolean;
BEGIN
    IF is_last THEN
        most := 1;
        since := NULL;
        -- Each claim shares this lock, because the jobs that it takes are invisible until it commits.
        is_only_claim := pg_try_advisory_xact_lock({PROCESS_LOCK}, hashtext(acta._process_of(claimer)));
        IF NOT is_only_claim OR EXISTS (SELECT FROM acta._busy_queues(claimer, now_ms)) THEN
            most := 0;
            suspect := suspect || jsonb_build_object('home', space.path);
        END IF;
    ELSIF survived = 0 AND (apart @> suspect) IS NOT TRUE AND acta._is_busy(space.ns, claimer, now_ms) THEN
        most := 0;
        until := now_ms + {QUIET_MS};
    ELSE
        since := coalesce(since, now_ms);
        SELECT least(1 << least(survived, {MAX_DOUBLINGS})::integer, cardinality(lost), min(l.nth) - 1)
        INTO most FROM unnest(lost) WITH ORDINALITY l (n, nth) WHERE l.n NOT BETWEEN {APART_AFTER} AND level;
        SELECT max(n) INTO losses FROM unnest(lost[:most]) n;
        until := now_ms + ({PROBATION_MS} * 6 ^ (losses - {APART_AFTER}))::bigint;
    END IF;
    apart := suspect || jsonb_build_object('losses', losses, 'since', since, 'until', until);
END $$;

-- How many of the picked jobs a claim takes. A suspect or a trial is claimed only when it is first, and never together
-- with ordinary jobs.
CREATE OR REPLACE FUNCTION acta._passing(space acta.namespaces, stored jsonb, robot text, picked tid[], now_ms bigint)
RETURNS integer
LANGUAGE plpgsql AS $$
DECLARE
    gate jsonb := coalesce(stored, acta._empty_gate());
    jobs record;
    most integer;
    apart jsonb;
    scope text;
BEGIN
    SELECT array_agg(s.fence) AS fences, array_agg(s.lost_leases) AS lost, array_agg(j.id) AS ids,
           array_agg(j.name) AS names, min(p.nth) FILTER (WHERE s.lost_leases >= {APART_AFTER}) AS first_suspect,
           min(p.nth) FILTER (WHERE acta._trial_at(gate, j.name, robot) IS NOT NULL) AS first_trial
    INTO jobs FROM unnest(picked) WITH ORDINALITY p (at, nth),
         LATERAL (SELECT o.job, o.fence, o.lost_leases FROM acta.standing o WHERE o.ctid = p.at LIMIT 1) s,
         LATERAL (SELECT o.id, coalesce(o.name, '') AS name FROM acta.jobs o WHERE o.job = s.job LIMIT 1) j;
    IF least(jobs.first_suspect, jobs.first_trial) IS DISTINCT FROM 1 THEN
        RETURN least(jobs.first_suspect - 1, jobs.first_trial - 1, cardinality(picked));
    END IF;
    most := greatest(coalesce(jobs.first_trial - 1, cardinality(picked)), 1);
    IF jobs.first_suspect = 1 THEN
        SELECT * INTO apart, most FROM acta._admit_suspects(space, gate -> 'apart' -> robot, robot, jobs.ids[1],
                                                            jobs.fences[1], jobs.lost[:most], now_ms);
        gate := jsonb_set(gate, ARRAY['apart', robot], apart);
        IF (apart ->> 'until')::bigint = {MAX_TIME} AND NOT acta._reserve(space.path, robot, apart, now_ms) THEN
            RETURN 0;
        END IF;
    END IF;
    FOREACH scope IN ARRAY (acta._circuit_keys(jobs.names[1], acta._robot_of(robot)))[3:] LOOP
        CONTINUE WHEN most = 0 OR gate -> 'circuits' -> scope ->> 'trial_at' IS NULL;
        gate := jsonb_set(gate, ARRAY['circuits', scope], gate -> 'circuits' -> scope
                          || jsonb_build_object('trial', jobs.ids[1], 'trial_at', now_ms + {TRIAL_MS}, 'at', now_ms));
    END LOOP;
    RETURN CASE WHEN acta._swap_gate(space.path, stored, gate) THEN most ELSE 0 END;
END $$;
