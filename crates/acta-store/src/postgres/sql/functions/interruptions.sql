-- What an interruption costs its job (acta-core: model::ending and rules::interruptions).

-- Sets one attribute of a job whose row the caller has locked, or with a null removes it.
CREATE OR REPLACE FUNCTION acta._save_attribute(of_job bigint, member text, value jsonb) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    UPDATE acta.jobs j
    SET attributes = nullif((coalesce(acta._attributes(j.attributes), '{}') - member)
                            || jsonb_strip_nulls(jsonb_build_object(member, value)), '{}')::text
    WHERE j.job = of_job AND acta._attributes(j.attributes) -> member IS DISTINCT FROM value;
END $$;

-- The reason in the exception that the history records for an interruption.
CREATE OR REPLACE FUNCTION acta._reason_of(exception text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$ SELECT acta._attributes(exception) -> 'details' ->> 'reason' $$;

-- Counts a run that uses no attempt, and returns its number. Returns null if the job has had its `free` ones.
CREATE OR REPLACE FUNCTION acta._count_free_run(of_job bigint, reason text, free integer) RETURNS integer
LANGUAGE plpgsql AS $$
DECLARE
    counts constant jsonb := (SELECT coalesce(acta._attributes(j.attributes) -> 'interruptions', '{}')
                              FROM acta.jobs j WHERE j.job = of_job);
    nth constant integer := coalesce((counts ->> reason)::integer, 0) + 1;
BEGIN
    IF nth > free THEN
        RETURN NULL;
    END IF;
    PERFORM acta._save_attribute(of_job, 'interruptions', counts || jsonb_build_object(reason, nth));
    RETURN nth;
END $$;

-- The count of the claims that Acta's workers have lost, without the other interruptions.
CREATE OR REPLACE FUNCTION acta._lost_runs(of_job bigint) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT nullif(jsonb_strip_nulls(jsonb_build_object(
                'worker-lost', acta._attributes(j.attributes) -> 'interruptions' -> 'worker-lost')), '{}')
            FROM acta.jobs j WHERE j.job = of_job);
END $$;

-- The number of the attempt with this fence, counted from the job's last saved step.
CREATE OR REPLACE FUNCTION acta._attempts_since_step(of_job bigint, of_fence bigint, attempts integer) RETURNS integer
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF attempts <= 1 THEN
        RETURN attempts;
    ELSIF (SELECT l.step > coalesce(l.retry, 0) FROM acta._last_step_and_retry(of_job, of_fence) l) THEN
        RETURN least(attempts, 1 + coalesce((acta._lost_runs(of_job) ->> 'worker-lost')::integer, 0));
    END IF;
    RETURN attempts;
END $$;

-- The last claim that has saved a step, and the last before `of_fence` that has failed and was retried.
CREATE OR REPLACE FUNCTION acta._last_step_and_retry(of_job bigint, of_fence bigint, OUT step bigint, OUT retry bigint)
LANGUAGE plpgsql STABLE {INDEX_PLANS} AS $$
BEGIN
    SELECT max(t.fence) INTO step FROM steps t WHERE t.job = of_job AND t.step_kind IN ({OTHER_STEP}, {SPAWN_STEP});
    SELECT e.fence INTO retry FROM events e WHERE e.job = of_job AND e.kind = 'retried' AND e.fence < of_fence
    ORDER BY e.event DESC LIMIT 1;
END $$;

-- Whether a failure of the current attempt leaves another.
CREATE OR REPLACE FUNCTION acta._has_attempts_left(of_job bigint, attempts integer, most integer) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT attempts < most
        OR (attempts > 1 AND attempts - coalesce((acta._lost_runs(of_job) ->> 'worker-lost')::integer, 0) < most)
$$;

-- When a job is due again after `nth` workers could not run it.
CREATE OR REPLACE FUNCTION acta._leave_for_another(space acta.namespaces, id text, reason text, nth integer,
                                                   random_bits bigint, now_ms bigint) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    stored jsonb;
    busy_since bigint := now_ms;
    delay_ms bigint;
BEGIN
    IF nth < {ALERT_AFTER} THEN
        RETURN acta._retry_at(now_ms, {FIRST_DELAY_MS} << (nth - 1), NULL, nth, random_bits);
    END IF;
    stored := coalesce(acta._gate(space.path), acta._empty_gate());
    IF EXISTS (SELECT FROM acta._candidates(space.ns, NULL, 1, now_ms))
       OR EXISTS (SELECT FROM acta.standing s WHERE s.ns = space.ns AND {IS_PARKED} AND NOT {IS_EXPIRED}) THEN
        busy_since := coalesce((stored -> 'unstarted' -> reason ->> 'busy_since')::bigint, now_ms);
    END IF;
    delay_ms := least(greatest(now_ms - busy_since, {USUAL_DELAY_MS}), {MAX_DELAY_MS});
    -- If this fails, the next claim that ends in this way notes its job.
    PERFORM acta._swap_gate(space.path, stored, jsonb_set(stored, ARRAY['unstarted', reason], jsonb_build_object(
        'job', id, 'busy_since', busy_since, 'until', now_ms + 2 * delay_ms)));
    RETURN acta._retry_at(now_ms, delay_ms, NULL, nth, random_bits);
END $$;

-- Counts an interruption, and decides the move for the outcome that it amounts to.
CREATE OR REPLACE FUNCTION acta._interrupt(space acta.namespaces, m acta.move, given acta.settlement,
                                           random_bits bigint, now_ms bigint) RETURNS acta.move
LANGUAGE plpgsql AS $$
DECLARE
    reason constant text := acta._reason_of(given.detail);
    nth integer;
BEGIN
    IF reason <> 'held' AND m.flags & {CANCEL_REQUESTED} = 0 THEN
        nth := acta._count_free_run(m.job, reason, CASE
            WHEN reason IN ('outage', 'batch-failed', 'conflict') AND m.flags & {NOT_RETRYABLE} <> 0 THEN 0
            WHEN reason IN ('shut-down', 'outage', 'conflict') THEN 20
            WHEN reason = 'batch-failed' THEN 10
            WHEN reason = 'interrupted' THEN 5 END);
        IF nth IS NULL THEN
            given.outcome := {SYSTEM_FAILURE};
            given.time_ms := NULL;
            RETURN acta._judge(space.path, m, given, random_bits, now_ms);
        ELSIF reason IN ('missing-key', 'not-started') THEN
            given.time_ms := acta._leave_for_another(space, given.id, reason, nth, random_bits, now_ms);
            m.drew := true;
        END IF;
    END IF;
    given.outcome := CASE WHEN given.time_ms IS NULL THEN {RELEASE} ELSE {SNOOZE} END;
    m := acta._judge(space.path, m, given, random_bits, now_ms);
    m.exception := coalesce(m.exception, given.detail);
    RETURN m;
END $$;
