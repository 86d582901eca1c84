-- The breaker's side of a settlement (acta-core: internal::gate and rules::breaker).

-- A circuit, which may be null, after one more failure. An attempt has a `job`, `name`, `robot` and `claimed_at`.
CREATE OR REPLACE FUNCTION acta._count_failure(circuit jsonb, attempt jsonb, message text, threshold integer,
                                               now_ms bigint) RETURNS jsonb
LANGUAGE sql IMMUTABLE AS $$
    SELECT c || jsonb_build_object(
        'jobs', CASE WHEN jsonb_array_length(c -> 'jobs') >= threshold OR c -> 'jobs' ? (attempt ->> 'job')
                     THEN c -> 'jobs' ELSE c -> 'jobs' || (attempt -> 'job') END,
        'shared', ((c ->> 'shared')::boolean OR c -> 'robot' <> attempt -> 'robot') IS TRUE,
        'repeats', CASE WHEN c -> 'job' = attempt -> 'job' THEN (c ->> 'repeats')::bigint + 1 ELSE 1 END,
        'job', attempt -> 'job', 'robot', attempt -> 'robot', 'error', left(message, {MAX_ERROR_CHARS}), 'at', now_ms)
    FROM coalesce(circuit, jsonb_build_object('jobs', '[]'::jsonb, 'began', attempt -> 'claimed_at')) c
$$;

-- Plans the next trial, if the job was the current one or if the circuit `opens`.
CREATE OR REPLACE FUNCTION acta._plan_trial(circuit jsonb, job text, opens boolean, now_ms bigint) RETURNS jsonb
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    was_trial boolean := (circuit ->> 'trial' = job) IS TRUE;
    failed_trials bigint := coalesce((circuit ->> 'failed_trials')::bigint, 0) + was_trial::integer;
BEGIN
    IF NOT (was_trial OR (opens AND circuit ->> 'trial_at' IS NULL)) THEN
        RETURN circuit;
    END IF;
    RETURN circuit - 'trial' || jsonb_build_object(
        'failed_trials', failed_trials, 'since', coalesce((circuit ->> 'since')::bigint, now_ms),
        'trial_at', now_ms + least({MAX_INTERVAL_MS}, {FIRST_INTERVAL_MS} << least(failed_trials, 16)::integer));
END $$;

-- The keys of an attempt's circuits: those of the queue, the robot, the name, and the robot with that name.
CREATE OR REPLACE FUNCTION acta._circuit_keys(name text, robot text) RETURNS text[]
LANGUAGE sql IMMUTABLE AS $$ SELECT ARRAY['* ', '* ' || robot, name || ' ', name || ' ' || robot] $$;

-- Counts a system failure. It costs its job an 'attempt', 'nothing', or its 'turn'.
CREATE OR REPLACE FUNCTION acta._after_failure(INOUT circuits jsonb, attempt jsonb, message text, threshold integer,
                                               now_ms bigint, OUT cost text)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    keys text[] := acta._circuit_keys(attempt ->> 'name', attempt ->> 'robot');
    job text := attempt ->> 'job';
    was_failing boolean := circuits ? keys[3];
    was_trial boolean := job IN (circuits -> keys[3] ->> 'trial', circuits -> keys[4] ->> 'trial');
    counted jsonb;
    runs boolean[];
    of_name jsonb;
    own jsonb;
BEGIN
    FOR i IN 1 .. 4 LOOP
        counted := acta._count_failure(circuits -> keys[i], attempt, message, threshold, now_ms);
        runs[i] := jsonb_array_length(counted -> 'jobs') >= threshold;
        circuits := jsonb_set(circuits, keys[i:i], counted);
    END LOOP;
    of_name := circuits -> keys[3];
    of_name := acta._plan_trial(of_name, job, (runs[1] OR runs[3]) AND (of_name ->> 'shared')::boolean, now_ms);
    own := acta._plan_trial(circuits -> keys[4], job, true = ANY (runs), now_ms);
    circuits := circuits || jsonb_build_object(keys[3], of_name, keys[4], own);
    cost := CASE WHEN coalesce(of_name ->> 'trial_at', own ->> 'trial_at') IS NULL THEN 'attempt'
                 WHEN (of_name ->> 'repeats')::bigint > {MAX_REPEATS} THEN 'attempt'
                 WHEN was_trial AND was_failing THEN 'turn' ELSE 'nothing' END;
END $$;

-- Ends the runs that a success breaks, and lets the next trial start at once if the job was one and has shown nothing.
CREATE OR REPLACE FUNCTION acta._after_other(circuits jsonb, attempt jsonb, has_succeeded boolean, now_ms bigint)
RETURNS jsonb
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    keys text[] := acta._circuit_keys(attempt ->> 'name', attempt ->> 'robot');
BEGIN
    FOR i IN 1 .. 4 LOOP
        IF has_succeeded AND circuits -> keys[i] -> 'began' <= attempt -> 'claimed_at' THEN
            IF i = 3 AND circuits -> keys[i] ->> 'trial_at' IS NOT NULL THEN
                circuits := circuits - ARRAY(SELECT k FROM jsonb_object_keys(circuits) k WHERE starts_with(k, keys[i]));
            END IF;
            circuits := circuits - keys[i];
        ELSIF circuits -> keys[i] -> 'trial' = attempt -> 'job' THEN
            circuits := jsonb_set(circuits, keys[i:i],
                                  (circuits -> keys[i]) - 'trial' || jsonb_build_object('trial_at', now_ms));
        END IF;
    END LOOP;
    RETURN circuits;
END $$;

-- The message of a move that is a system failure. Only that is parsed, because the details may be no valid text.
CREATE OR REPLACE FUNCTION acta._system_failure(m acta.transition) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN m.event IN ('failed', 'retried') THEN
        replace(substring(m.exception FROM '^\{"kind":"system","message":("(?:[^"\\]|\\.)*")'), '\u0000', '\ufffd')::json
        #>> '{}' END
$$;

-- Counts the outcomes of `moves` in `gate`, and spares the jobs that fail during a suspension.
CREATE OR REPLACE FUNCTION acta._count_outcomes(INOUT gate jsonb, INOUT moves acta.transition[], threshold integer,
                                                now_ms bigint)
LANGUAGE plpgsql AS $$
DECLARE
    circuits jsonb := gate -> 'circuits';
    m acta.transition;
    message text;
    attempt jsonb;
    cost text;
BEGIN
    FOR i IN 1 .. cardinality(moves) LOOP
        m := moves[i];
        message := acta._system_failure(m);
        CONTINUE WHEN m.digest IS NULL OR m.holder IS NULL OR (message IS NULL AND circuits = '{}');
        SELECT jsonb_build_object('job', j.id, 'name', coalesce(j.name, ''), 'robot', m.holder,
                                  'claimed_at', (SELECT s.claimed_at FROM acta.standing s WHERE s.job = m.job))
        INTO attempt FROM acta.jobs j WHERE j.job = m.job;
        IF message IS NULL THEN
            circuits := acta._after_other(circuits, attempt, m.to_state = {SUCCEEDED}, now_ms);
            CONTINUE;
        END IF;
        SELECT * INTO circuits, cost FROM acta._after_failure(circuits, attempt, message, threshold, now_ms);
        CONTINUE WHEN cost = 'attempt' OR m.flags & {NOT_RETRYABLE} <> 0;
        IF cost = 'turn' AND coalesce(m.due_at, now_ms) < now_ms + {MEMORY_MS} THEN
            gate := jsonb_insert(gate, '{aside,-1}', insert_after => true, replacement => jsonb_build_object(
                'job', attempt -> 'job', 'name', attempt -> 'name', 'due', coalesce(m.due_at, now_ms),
                'until', now_ms + {MEMORY_MS}));
            m.due_at := now_ms + {MEMORY_MS};
        END IF;
        m.event := 'retried';
        m.refund := true;
        m.to_state := CASE WHEN m.due_at IS NULL THEN {READY} ELSE {SCHEDULED} END;
        moves[i] := m;
    END LOOP;
    gate := jsonb_set(gate, '{circuits}', circuits);
END $$;

-- Returns the moves to apply in place of `moves`. It takes the gate's lock only if the gate changes.
CREATE OR REPLACE FUNCTION acta._trip(space acta.namespaces, moves acta.transition[], now_ms bigint)
RETURNS acta.transition[]
LANGUAGE plpgsql AS $$
DECLARE
    stored jsonb;
    counted record;
BEGIN
    LOOP
        stored := acta._gate(space.path);
        IF stored IS NULL AND NOT EXISTS (SELECT FROM unnest(moves) m WHERE m.exception IS NOT NULL) THEN
            RETURN moves;
        END IF;
        counted := acta._count_outcomes(coalesce(stored, acta._empty_gate()), moves,
                                        (space.policy ->> 'breaker')::integer, now_ms);
        IF acta._swap_gate(space.path, stored, counted.gate) THEN
            RETURN counted.moves;
        END IF;
        PERFORM pg_advisory_xact_lock({RECORD_LOCK}, hashtext(space.path));
    END LOOP;
END $$;
