-- The breaker's count of outcomes, and its trials (acta-core: model::gate and rules::breaker).

-- A circuit, which may be null, after one more failure. An attempt has the members of acta-core's `Attempt`.
CREATE OR REPLACE FUNCTION acta._count_failure(circuit jsonb, attempt jsonb, message text, threshold integer,
                                               now_ms bigint) RETURNS jsonb
LANGUAGE sql IMMUTABLE AS $$
    SELECT c || jsonb_build_object(
        'jobs', CASE WHEN jsonb_array_length(c -> 'jobs') >= threshold OR c -> 'jobs' ? (attempt ->> 'job')
                     THEN c -> 'jobs' ELSE c -> 'jobs' || (attempt -> 'job') END,
        'shared', ((c ->> 'shared')::boolean OR c -> 'robot' <> attempt -> 'robot') IS TRUE,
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

CREATE OR REPLACE FUNCTION acta._delay_trial(circuit jsonb, until bigint) RETURNS jsonb
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN (circuit ->> 'trial_at')::bigint < until THEN circuit || jsonb_build_object('trial_at', until)
                ELSE circuit END
$$;

-- The keys of an attempt's circuits: those of the queue, the robot, the name, and the robot with that name.
CREATE OR REPLACE FUNCTION acta._circuit_keys(name text, robot text) RETURNS text[]
LANGUAGE sql IMMUTABLE AS $$ SELECT ARRAY['* ', '* ' || robot, name || ' ', name || ' ' || robot] $$;

-- Counts a system failure. It costs its job an 'attempt', or 'nothing' while it has free failures.
CREATE OR REPLACE FUNCTION acta._after_failure(INOUT gate jsonb, attempt jsonb, message text, threshold integer,
                                               now_ms bigint, OUT cost text)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    circuits jsonb := gate -> 'circuits';
    keys text[] := acta._circuit_keys(attempt ->> 'name', attempt ->> 'robot');
    job text := attempt ->> 'job';
    was_suspended boolean := circuits -> keys[4] ->> 'since' IS NOT NULL;
    was_shared_trial boolean := (circuits -> keys[3] ->> 'trial' = job) IS TRUE;
    counted jsonb;
    runs boolean[];
    of_name jsonb;
    own jsonb;
BEGIN
    cost := 'attempt';
    IF (attempt ->> 'is_retry')::boolean AND gate -> 'cleared' ? (attempt ->> 'name')
       AND acta._trial_at(gate, attempt ->> 'name', attempt ->> 'claimer') IS NULL THEN
        RETURN;
    END IF;
    FOR i IN 1 .. 4 LOOP
        counted := acta._count_failure(circuits -> keys[i], attempt, message,
                                       CASE WHEN was_suspended AND i IN (1, 3) THEN 0 ELSE threshold END, now_ms);
        runs[i] := jsonb_array_length(counted -> 'jobs') >= threshold;
        circuits := jsonb_set(circuits, keys[i:i], counted);
    END LOOP;
    of_name := circuits -> keys[3];
    of_name := acta._plan_trial(of_name, job, (runs[1] OR runs[3]) AND (of_name ->> 'shared')::boolean, now_ms);
    own := acta._plan_trial(circuits -> keys[4], job, true = ANY (runs) OR was_suspended OR was_shared_trial, now_ms);
    IF was_shared_trial THEN
        own := acta._delay_trial(own, 2 * (of_name ->> 'trial_at')::bigint - now_ms);
    END IF;
    IF NOT (attempt ->> 'is_retryable')::boolean THEN
        of_name := acta._delay_trial(of_name, now_ms + {TRIAL_MS});
        own := acta._delay_trial(own, now_ms + {TRIAL_MS});
    ELSIF coalesce(of_name ->> 'trial_at', own ->> 'trial_at') IS NOT NULL THEN
        cost := 'nothing';
    END IF;
    gate := jsonb_set(gate, '{circuits}', circuits || jsonb_build_object(keys[3], of_name, keys[4], own));
END $$;

-- Ends the runs that a success breaks, and lets the next trial start at once if the job was one and has shown nothing.
CREATE OR REPLACE FUNCTION acta._after_other(gate jsonb, attempt jsonb, has_succeeded boolean, now_ms bigint)
RETURNS jsonb
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    circuits jsonb := gate -> 'circuits';
    keys text[] := acta._circuit_keys(attempt ->> 'name', attempt ->> 'robot');
BEGIN
    FOR i IN 1 .. 4 LOOP
        IF has_succeeded AND circuits -> keys[i] -> 'began' <= attempt -> 'claimed_at' THEN
            IF i = 3 THEN
                gate := jsonb_set(gate, ARRAY['cleared', attempt ->> 'name'], to_jsonb(now_ms));
            END IF;
            IF i = 3 AND circuits -> keys[i] ->> 'trial_at' IS NOT NULL THEN
                circuits := circuits || (SELECT jsonb_object_agg(e.key, e.value - 'trial' - 'trial_at')
                                         FROM jsonb_each(circuits) e WHERE starts_with(e.key, keys[i]));
            END IF;
            circuits := circuits - keys[i];
        ELSIF circuits -> keys[i] -> 'trial' = attempt -> 'job' THEN
            circuits := jsonb_set(circuits, keys[i:i],
                                  (circuits -> keys[i]) - 'trial' || jsonb_build_object('trial_at', now_ms));
        END IF;
    END LOOP;
    RETURN jsonb_set(gate, '{circuits}', circuits);
END $$;

-- The message of a move that is a system failure. Only that is parsed, because the details may be no valid text.
CREATE OR REPLACE FUNCTION acta._system_failure(m acta.move) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN m.event IN ('failed', 'retried') THEN
        replace(substring(m.exception FROM '^\{"kind":"system","message":("(?:[^"\\]|\\.)*")'),
                '\u0000', '\ufffd')::json #>> '{}' END
$$;

-- Counts the outcomes of `moves` in `gate`, and returns the positions of the failures during a suspension.
CREATE OR REPLACE FUNCTION acta._count_attempts(INOUT gate jsonb, moves acta.move[], threshold integer, now_ms bigint,
                                                OUT spared integer[])
LANGUAGE plpgsql AS $$
DECLARE
    m acta.move;
    message text;
    attempt jsonb;
    cost text;
BEGIN
    FOR i IN 1 .. cardinality(moves) LOOP
        m := moves[i];
        message := acta._system_failure(m);
        CONTINUE WHEN m.digest IS NULL OR m.holder IS NULL OR (message IS NULL AND gate -> 'circuits' = '{}');
        SELECT jsonb_build_object('job', j.id, 'name', coalesce(j.name, ''), 'robot', acta._robot_of(m.holder),
                                  'claimer', m.holder,
                                  'claimed_at', s.claimed_at, 'is_retry', s.attempts > 1,
                                  'is_retryable', m.flags & {NOT_RETRYABLE} = 0)
        INTO attempt FROM acta.jobs j, acta.standing s WHERE j.job = m.job AND s.job = m.job;
        IF message IS NULL THEN
            gate := acta._after_other(gate, attempt, m.to_state = {SUCCEEDED}, now_ms);
            CONTINUE;
        END IF;
        SELECT * INTO gate, cost FROM acta._after_failure(gate, attempt, message, threshold, now_ms);
        CONTINUE WHEN cost = 'attempt';
        spared := spared || i;
    END LOOP;
END $$;

-- Returns the moves to apply in place of `moves`. It takes the gate's lock only if the gate changes.
--
-- The holder of that lock may be an application's transaction that waits for this one. So after a quarter of a second,
-- the moves are judged by the gate as it is, and not counted.
CREATE OR REPLACE FUNCTION acta._trip(space acta.namespaces, moves acta.move[], now_ms bigint)
RETURNS acta.move[]
LANGUAGE plpgsql AS $$
DECLARE
    stored jsonb;
    counted record;
    tries integer := 0;
    is_last boolean := false;
    i integer;
BEGIN
    LOOP
        stored := acta._gate(space.path);
        IF stored IS NULL AND NOT EXISTS (SELECT FROM unnest(moves) m WHERE m.exception IS NOT NULL) THEN
            RETURN moves;
        END IF;
        counted := acta._count_attempts(coalesce(stored, acta._empty_gate()), moves,
                                        (space.policy ->> 'breaker')::integer, now_ms);
        EXIT WHEN is_last;
        EXIT WHEN acta._swap_gate(space.path, stored, counted.gate);
        WHILE NOT is_last AND NOT acta._try_lock_gate(space.path) LOOP
            PERFORM pg_sleep(0.002);
            tries := tries + 1;
            is_last := tries = 125;
        END LOOP;
    END LOOP;
    FOREACH i IN ARRAY coalesce(counted.spared, '{}') LOOP
        CONTINUE WHEN acta._count_free_run((moves[i]).job, 'failed', {FREE_FAILURES}) IS NULL;
        moves[i].event := 'retried';
        moves[i].refund := true;
        moves[i].to_state := CASE WHEN (moves[i]).due_at IS NULL THEN {READY} ELSE {SCHEDULED} END;
    END LOOP;
    RETURN moves;
END $$;

-- Replaces picks whose first job would be a trial with one job from elsewhere in the backlog (acta-core: Rules::trial).
CREATE OR REPLACE FUNCTION acta._pick_trial(space acta.namespaces, gate jsonb, claimer text, picks acta.picks,
                                            now_ms bigint) RETURNS acta.picks
LANGUAGE plpgsql AS $$
DECLARE
    head record;
    failed bigint;
    ready tid[];
    trial record;
BEGIN
    SELECT s.name AS number, (SELECT j.name FROM acta.jobs j WHERE j.job = s.job) INTO head
    FROM acta.standing s WHERE s.ctid = picks.rows[1] AND s.lost_leases < {APART_AFTER};
    SELECT gate -> 'circuits' -> k ->> 'failed_trials' INTO failed
    FROM unnest((acta._circuit_keys(coalesce(head.name, ''), acta._robot_of(claimer)))[3:]) k
    WHERE gate -> 'circuits' -> k ->> 'trial_at' IS NOT NULL LIMIT 1;
    IF head.number IS NULL OR failed IS NULL THEN
        RETURN picks;
    END IF;
    SELECT coalesce(array_agg(n.at ORDER BY n.job DESC) FILTER (WHERE d.job IS NULL),
                    array_agg(n.at ORDER BY n.job DESC))
    INTO ready FROM (SELECT s.ctid AS at, s.job, s.flags FROM acta.standing s
                     WHERE s.ns = space.ns AND s.attempts >= 0 AND s.state + (s.flags & {BUSINESS}) = {READY}
                       AND s.name = head.number AND NOT {IS_PAUSED} AND NOT {IS_EXPIRED}
                     ORDER BY s.job + 0 DESC LIMIT {TRIAL_RANGE}) n
    LEFT JOIN LATERAL (SELECT o.job FROM acta.details o
                       WHERE n.flags & {HAS_DETAILS} <> 0 AND o.job = n.job AND o.exception IS NOT NULL
                       LIMIT 1) d ON true;
    SELECT s.ctid AS at, (SELECT acta._limit_key(space.policy -> 'limits', j.name, j.payload)
                          FROM acta.jobs j WHERE j.job = s.job) AS limit_key
    INTO trial FROM acta.standing s
    WHERE s.ctid = ready[cardinality(ready) * (failed * 6181 % 10000) / 10000 + 1]
      AND {IS_CANDIDATE} AND s.lost_leases < {APART_AFTER}
    FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN picks;
    ELSIF space.policy ? 'limits' THEN
        IF (acta._room(space.ns, space.policy -> 'limits', trial.limit_key, 1, now_ms)).room < 1 THEN
            RETURN picks;
        END IF;
        picks.limit_keys := ARRAY[trial.limit_key];
    END IF;
    picks.rows := ARRAY[trial.at];
    RETURN picks;
END $$;
