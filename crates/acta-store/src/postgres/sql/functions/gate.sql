-- What a queue's gate does to claims (acta-core: rules::gate).

-- The gate, with all of its members; null if the queue has none.
CREATE OR REPLACE FUNCTION acta._gate(queue text) RETURNS jsonb
LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT acta._empty_gate() || r.value::jsonb FROM acta.records r
            WHERE r.kind = 'gate' AND r.key = queue AND r.expires_at > 0);
END $$;

CREATE OR REPLACE FUNCTION acta._empty_gate() RETURNS jsonb
LANGUAGE sql IMMUTABLE AS $$ SELECT '{"paused": {}, "apart": {}, "circuits": {}, "cleared": {}, "aside": []}'::jsonb $$;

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

-- The job of an entry of `apart`, while it waits for that claim or is held under it.
CREATE OR REPLACE FUNCTION acta._suspect_of(of_ns integer, apart jsonb) RETURNS SETOF acta.standing
LANGUAGE sql STABLE AS $$
    SELECT s.* FROM acta.standing s
    WHERE s.job = (SELECT j.job FROM acta._find(of_ns, acta._row_of(apart ->> 'job'), apart ->> 'job') j)
      AND s.fence - (apart ->> 'fence')::bigint = CASE WHEN s.state = {READY} THEN 0 WHEN {IS_HELD} THEN 1 END
$$;

-- Whether a robot is paused, or gets nothing because of a suspect.
CREATE OR REPLACE FUNCTION acta._is_shut_out(of_ns integer, gate jsonb, robot text, now_ms bigint) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    apart jsonb := gate -> 'apart' -> robot;
BEGIN
    RETURN gate -> 'paused' ? robot OR (apart IS NOT NULL AND EXISTS (
        SELECT FROM acta._suspect_of(of_ns, apart) s
        WHERE CASE WHEN {IS_HELD} THEN s.claimed_by = robot AND s.lease_expires_at > now_ms
                   ELSE (apart ->> 'until')::bigint > now_ms AND acta._is_busy(of_ns, robot, now_ms) END));
END $$;

-- The time of the next trial, if a job name is suspended for a robot.
CREATE OR REPLACE FUNCTION acta._trial_at(gate jsonb, name text, robot text) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT greatest((gate -> 'circuits' -> (name || ' ') ->> 'trial_at')::bigint,
                    (gate -> 'circuits' -> (name || ' ' || robot) ->> 'trial_at')::bigint)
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

-- A job comes back once its name succeeds, or when a robot could run it and has no other of that name.
CREATE OR REPLACE FUNCTION acta._stays_aside(of_ns integer, gate jsonb, aside jsonb, robot text, names text[],
                                             now_ms bigint) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    of_name text := aside ->> 'name';
    of_number integer;
BEGIN
    IF NOT gate -> 'circuits' ? (of_name || ' ') THEN
        RETURN false;
    ELSIF of_name <> ALL (names) OR gate -> 'paused' ? robot
          OR greatest((aside ->> 'due')::bigint, acta._trial_at(gate, of_name, robot)) > now_ms THEN
        RETURN true;
    END IF;
    of_number := coalesce((SELECT n.number FROM acta.names n WHERE n.name = of_name), 0);
    RETURN EXISTS (SELECT FROM acta._candidates(of_ns, ARRAY[of_number], 1, now_ms)) OR EXISTS (
        SELECT FROM acta.standing s WHERE s.ns = of_ns AND s.name = of_number AND {IS_PARKED} AND NOT {IS_EXPIRED});
END $$;

-- Returns false if another transaction has the job.
CREATE OR REPLACE FUNCTION acta._bring_back(space acta.namespaces, aside jsonb, now_ms bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    of_job bigint := (SELECT j.job FROM acta._find(space.ns, acta._row_of(aside ->> 'job'), aside ->> 'job') j);
    due bigint := greatest((aside ->> 'due')::bigint, now_ms);
BEGIN
    IF NOT EXISTS (SELECT FROM acta.standing s WHERE s.job = of_job FOR UPDATE SKIP LOCKED) THEN
        RETURN of_job IS NULL;
    END IF;
    UPDATE acta.standing s SET run_at = due, due_at = due
    WHERE s.job = of_job AND s.state = {SCHEDULED} AND s.run_at = (aside ->> 'until')::bigint;
    IF FOUND THEN
        PERFORM acta._lower_due_from(space.ns, due) WHERE due < space.due_from;
        PERFORM acta._recover(space, least(space.due_from, due), now_ms);
    END IF;
    RETURN true;
END $$;

-- Drops from the gate what no longer applies, brings back the set-aside jobs that are needed, and returns the gate.
CREATE OR REPLACE FUNCTION acta._tidy_gate(space acta.namespaces, robot text, names text[], now_ms bigint) RETURNS jsonb
LANGUAGE plpgsql AS $$
DECLARE
    stored jsonb := acta._gate(space.path);
    gate jsonb;
    aside jsonb;
    returned text[] := '{}';
BEGIN
    IF stored IS NULL OR space.paused THEN
        RETURN stored;
    END IF;
    gate := stored || jsonb_build_object(
        'circuits', (SELECT coalesce(jsonb_object_agg(c.key, c.value), '{}') FROM (
            SELECT * FROM jsonb_each(stored -> 'circuits') e
            WHERE space.policy ? 'breaker' AND (e.value ->> 'at')::bigint + {MEMORY_MS} > now_ms
            ORDER BY e.value -> 'at' DESC, e.key COLLATE "C" LIMIT {MAX_CIRCUITS}) c),
        'cleared', (SELECT coalesce(jsonb_object_agg(e.key, e.value), '{}') FROM jsonb_each(stored -> 'cleared') e
                    WHERE space.policy ? 'breaker' AND e.value::bigint + {MEMORY_MS} > now_ms),
        'apart', (SELECT coalesce(jsonb_object_agg(e.key, e.value), '{}') FROM jsonb_each(stored -> 'apart') e
                  WHERE EXISTS (SELECT FROM acta._suspect_of(space.ns, e.value))),
        'aside', '[]'::jsonb);
    FOR aside IN SELECT jsonb_array_elements(stored -> 'aside') LOOP
        IF (aside ->> 'until')::bigint <= now_ms
           OR NOT (aside ->> 'name' = ANY (returned)
                   OR acta._stays_aside(space.ns, gate, aside, robot, names, now_ms)) THEN
            IF (aside ->> 'due')::bigint <= now_ms THEN
                returned := returned || (aside ->> 'name');
            END IF;
            CONTINUE WHEN acta._bring_back(space, aside, now_ms);
        END IF;
        gate := jsonb_insert(gate, '{aside,-1}', aside, insert_after => true);
    END LOOP;
    -- If this fails, a later claim comes to the same result.
    PERFORM acta._swap_gate(space.path, stored, gate);
    RETURN gate;
END $$;

-- How many of the picked jobs a claim takes. A suspect or a trial is claimed only when it is first, and then alone.
CREATE OR REPLACE FUNCTION acta._passing(space acta.namespaces, stored jsonb, robot text, picked tid[], now_ms bigint)
RETURNS integer
LANGUAGE plpgsql AS $$
DECLARE
    gate jsonb := coalesce(stored, acta._empty_gate());
    special record;
    waits boolean := false;
    scope text;
BEGIN
    SELECT p.nth, s.fence, s.lost_leases >= {APART_AFTER} AS is_suspect, j.id, j.name INTO special
    FROM unnest(picked) WITH ORDINALITY p (at, nth),
         LATERAL (SELECT o.job, o.fence, o.lost_leases FROM acta.standing o WHERE o.ctid = p.at LIMIT 1) s,
         LATERAL (SELECT o.id, coalesce(o.name, '') AS name FROM acta.jobs o WHERE o.job = s.job LIMIT 1) j
    WHERE s.lost_leases >= {APART_AFTER} OR acta._trial_at(gate, j.name, robot) IS NOT NULL
    ORDER BY p.nth LIMIT 1;
    IF special.nth IS DISTINCT FROM 1 THEN
        RETURN coalesce(special.nth - 1, cardinality(picked));
    END IF;
    IF special.is_suspect THEN
        waits := gate -> 'apart' -> robot ->> 'job' IS DISTINCT FROM special.id
                 AND acta._is_busy(space.ns, robot, now_ms);
        gate := jsonb_set(gate, ARRAY['apart', robot],
                          jsonb_build_object('job', special.id, 'fence', special.fence, 'until', now_ms + {QUIET_MS}));
    END IF;
    FOREACH scope IN ARRAY ARRAY[special.name || ' ', special.name || ' ' || robot] LOOP
        CONTINUE WHEN waits OR gate -> 'circuits' -> scope ->> 'trial_at' IS NULL;
        gate := jsonb_set(gate, ARRAY['circuits', scope], gate -> 'circuits' -> scope
                          || jsonb_build_object('trial', special.id, 'trial_at', now_ms + {TRIAL_MS}, 'at', now_ms));
    END LOOP;
    RETURN (acta._swap_gate(space.path, stored, gate) AND NOT waits)::integer;
END $$;
