-- The public functions that add jobs.

-- The attributes of a job, with their types for `_items` (acta-core: Attributes).
CREATE OR REPLACE FUNCTION acta._attribute_kinds() RETURNS jsonb
LANGUAGE sql IMMUTABLE AS $$
    SELECT '{"scheduledAt": "instant", "timeout": "span", "onDuplicate": "text", "maxDelay": "span", "after": "ids",
             "always": "flag", "ref": "name", "metadata": "value", "cost": "number", "typed": "flag"}'::jsonb
$$;

-- The stored form of an attribute of the `nth` job, from the text that `_items` has extracted.
CREATE OR REPLACE FUNCTION acta._attribute(nth bigint, name text, given text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    kind constant text := acta._attribute_kinds() ->> name;
BEGIN
    IF kind = 'instant' THEN
        PERFORM acta._demand(format('jobs[%s].%s', nth - 1, name), given,
                             acta._instant_fault(acta._instant_of(given)));
        given := acta._instant_text(acta._instant_of(given));
    END IF;
    RETURN CASE WHEN kind IN ('instant', 'span', 'text', 'name') THEN to_jsonb(given) ELSE given::jsonb END;
END $$;

-- Validates a job, and gives it its times and the stored form of its back-off. `prefix` precedes a name in an error.
CREATE OR REPLACE FUNCTION acta._checked_job(prefix text, job acta.new_job, run_at timestamptz, expires_at timestamptz)
RETURNS acta.new_job
LANGUAGE plpgsql AS $$
DECLARE
    faults constant text[] := ARRAY[
        CASE WHEN job.payload IS NULL THEN 'is missing; pass JSON null for an empty payload'
             ELSE acta._json_fault(job.payload) END,
        acta._name_fault(job.name),
        acta._label_fault(job.lane),
        CASE WHEN job.priority NOT BETWEEN 0 AND 100 THEN 'is not between 0 and 100' END,
        acta._instant_fault(run_at),
        acta._instant_fault(expires_at),
        CASE WHEN job.lease_ms < 1 THEN 'must be greater than zero' END,
        acta._label_fault(job.key),
        acta._label_fault(job.dedup_key),
        CASE WHEN job.while_live AND job.dedup_key IS NULL THEN 'requires a dedup key' END,
        CASE WHEN job.max_attempts < 1 THEN 'must be at least 1' END,
        acta._backoff_fault(job.backoff),
        acta._traceparent_fault(job.traceparent)];
BEGIN
    IF num_nonnulls(VARIADIC faults) > 0 THEN
        PERFORM acta._demand(prefix || f.what, f.given, f.fault) FROM unnest(
            ARRAY['payload', 'name', 'lane', 'priority', 'runAt', 'expiresAt', 'lease', 'key', 'dedupKey', 'whileLive',
                  'maxAttempts', 'backoff', 'traceparent'],
            ARRAY[job.payload, job.name, job.lane, job.priority, run_at, expires_at, job.lease_ms, job.key,
                  job.dedup_key, job.while_live, job.max_attempts, job.backoff, job.traceparent]::text[],
            faults) f (what, given, fault);
    END IF;
    IF num_nonnulls(run_at, expires_at, job.backoff) > 0 THEN
        job.run_at := acta._ms(run_at);
        job.expires_at := acta._ms(expires_at);
        job.backoff := acta._backoff_text(job.backoff);
    END IF;
    RETURN job;
END $$;

CREATE OR REPLACE FUNCTION acta.enqueue(
    queue text, payload json, name text DEFAULT NULL, lane text DEFAULT NULL, priority integer DEFAULT NULL,
    run_at timestamptz DEFAULT NULL, expires_at timestamptz DEFAULT NULL, lease interval DEFAULT NULL,
    key text DEFAULT NULL, dedup_key text DEFAULT NULL, while_live boolean DEFAULT false,
    max_attempts integer DEFAULT NULL, retryable boolean DEFAULT NULL, backoff json DEFAULT NULL,
    traceparent text DEFAULT NULL, timeout interval DEFAULT NULL, on_duplicate text DEFAULT NULL,
    max_delay interval DEFAULT NULL, after text[] DEFAULT NULL, always boolean DEFAULT false,
    metadata jsonb DEFAULT NULL, cost integer DEFAULT NULL
) RETURNS TABLE (id text, created boolean, state text, payload_differs boolean)
LANGUAGE plpgsql
SET search_path = acta, pg_temp AS $$
DECLARE
    attributes jsonb;
    job new_job;
    added added;
BEGIN
    IF num_nonnulls(timeout, on_duplicate, max_delay, after, metadata, cost) > 0 OR always THEN
        PERFORM _demand('after', a, _id_fault(a)) FROM unnest(after) a;
        PERFORM _demand('timeout', timeout::text,
                        CASE WHEN _interval_ms(timeout) < 1 THEN 'must be greater than zero' END);
        PERFORM _demand('maxDelay', max_delay::text, CASE WHEN _interval_ms(max_delay) < 0 THEN 'is negative' END);
        attributes := jsonb_strip_nulls(jsonb_build_object(
            'timeout', _span_text(_interval_ms(timeout)), 'onDuplicate', on_duplicate,
            'maxDelay', _span_text(_interval_ms(max_delay)), 'after', after, 'always', nullif(always, false),
            'metadata', metadata, 'cost', cost));
    END IF;
    queue := _queue_path(queue);
    job := ROW(_json_text(payload), name, lane, priority, NULL, NULL, _interval_ms(lease), key, dedup_key, while_live,
               max_attempts, retryable, nullif(_json_text(backoff), 'null'), traceparent, attributes)::new_job;
    added := (_add(queue, false, ARRAY[_checked_job('', job, run_at, expires_at)], NULL, NULL))[1];
    RETURN QUERY SELECT added.id, added.created, _state_name(added.state), added.payload_differs;
END $$;
COMMENT ON FUNCTION acta.enqueue(text, json, text, text, integer, timestamptz, timestamptz, interval, text, text,
                                 boolean, integer, boolean, json, text, interval, text, interval, text[], boolean,
                                 jsonb, integer)
IS 'Adds a job in the caller''s transaction. The job becomes visible at commit; workers do not wait for it.';

-- The `nth` job of a JSON array, from the fields that `_items` has extracted.
CREATE OR REPLACE FUNCTION acta._job_of(nth bigint, fields jsonb) RETURNS acta.new_job
LANGUAGE plpgsql AS $$
DECLARE
    attributes jsonb;
BEGIN
    IF fields - '{payload,name}'::text[] <> '{}' THEN
        SELECT jsonb_object_agg(f.key, acta._attribute(nth, f.key, f.value)) INTO attributes
        FROM jsonb_each_text(fields - 'payload') f WHERE acta._attribute_kinds() ? f.key AND f.value IS NOT NULL;
    END IF;
    RETURN acta._checked_job(
        format('jobs[%s].', nth - 1),
        ROW(fields ->> 'payload', fields ->> 'name', fields ->> 'lane', (fields ->> 'priority')::integer, NULL, NULL,
            acta._span_of(fields ->> 'lease'), fields ->> 'key', fields ->> 'dedupKey',
            (fields ->> 'whileLive')::boolean, (fields ->> 'maxAttempts')::integer, (fields ->> 'retryable')::boolean,
            fields ->> 'backoff', fields ->> 'traceparent', attributes)::acta.new_job,
        acta._instant_of(fields ->> 'runAt'), acta._instant_of(fields ->> 'expiresAt'));
END $$;

-- Adds a JSON array of up to `most` jobs. `lineage` is as for acta._add.
CREATE OR REPLACE FUNCTION acta._enqueue_items(queue text, jobs json, most integer, lineage jsonb)
RETURNS TABLE (id text, created boolean, state text, payload_differs boolean, replaced boolean)
LANGUAGE plpgsql
SET search_path = acta, pg_temp AS $$
DECLARE
    items constant jsonb[] := _items('jobs', jobs, most, _attribute_kinds() || '{
        "payload": "json", "name": "text", "lane": "text", "priority": "number", "runAt": "instant",
        "expiresAt": "instant", "lease": "span", "key": "text", "dedupKey": "text", "whileLive": "flag",
        "maxAttempts": "number", "retryable": "flag", "backoff": "backoff", "traceparent": "text"}');
    checked new_job[];
    added added[];
BEGIN
    queue := _queue_path(queue);
    IF cardinality(items) = 0 THEN
        RETURN;
    END IF;
    FOR i IN 1 .. cardinality(items) LOOP
        checked[i] := _job_of(i, items[i]);
    END LOOP;
    added := _add(queue, false, checked, NULL, NULL, lineage => lineage);
    RETURN QUERY
    SELECT a.id, a.created, _state_name(a.state), a.payload_differs, NOT a.created AND _replaces(a.attributes)
    FROM unnest(added, checked) a;
END $$;

CREATE OR REPLACE FUNCTION acta.enqueue_jobs(queue text, jobs json)
RETURNS TABLE (id text, created boolean, state text, payload_differs boolean, replaced boolean)
LANGUAGE sql
SET search_path = acta, pg_temp AS $$
    SELECT * FROM _enqueue_items(queue, jobs, 250000, NULL)
$$;
COMMENT ON FUNCTION acta.enqueue_jobs(text, json)
IS 'Adds a JSON array of jobs atomically in the caller''s transaction. Returns one row per job, in order.';

CREATE OR REPLACE FUNCTION acta.enqueue_many(queue text, jobs json)
RETURNS TABLE (id text, created boolean, state text, payload_differs boolean)
LANGUAGE sql
SET search_path = acta, pg_temp AS $$
    SELECT e.id, e.created, e.state, e.payload_differs FROM _enqueue_items(queue, jobs, 250000, NULL) e
$$;
COMMENT ON FUNCTION acta.enqueue_many(text, json)
IS 'Like acta.enqueue_jobs, without the column replaced.';

CREATE OR REPLACE FUNCTION acta.wake(queue text) RETURNS void
LANGUAGE plpgsql
SET search_path = acta, pg_temp AS $$
BEGIN
    queue := _queue_path(queue);
    PERFORM pg_notify('acta', queue);
END $$;
COMMENT ON FUNCTION acta.wake(text)
IS 'Notifies the queue''s workers at commit. Without it, they find new jobs at their next poll.';
