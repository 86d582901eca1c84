-- The public functions that add jobs.

-- The attributes of a job, with their types for `_members` (acta-core: Attributes).
CREATE OR REPLACE FUNCTION acta._attribute_kinds() RETURNS jsonb
LANGUAGE sql IMMUTABLE AS $$ SELECT '{"scheduledAt": "instant", "timeout": "span", "onDuplicate": "text", "maxDelay": "span",
                                      "after": "ids", "always": "flag", "ref": "name"}'::jsonb $$;

-- The stored form of an attribute of the `nth` job, from the text that `_members` has extracted.
CREATE OR REPLACE FUNCTION acta._attribute(nth bigint, name text, given text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    kind constant text := acta._attribute_kinds() ->> name;
BEGIN
    IF kind = 'instant' THEN
        PERFORM acta._demand(format('jobs[%s].%s', nth - 1, name), given, acta._instant_fault(acta._instant_of(given)));
        given := acta._instant_text(acta._instant_of(given));
    END IF;
    RETURN CASE WHEN kind IN ('instant', 'span', 'text', 'name') THEN to_jsonb(given) ELSE given::jsonb END;
END $$;

-- Validates jobs and adds them in the caller's transaction. The arrays are parallel. `prefix` precedes an argument's
-- name in an error, with %s for the job's index.
CREATE OR REPLACE FUNCTION acta._enqueue_checked(
    queue text, prefix text, payloads text[], names text[], lanes text[], priorities integer[], run_ats timestamptz[],
    expiries timestamptz[], leases bigint[], keys text[], dedup_keys text[], while_live boolean[], budgets integer[],
    retryables boolean[], backoffs text[], traceparents text[], attribute_sets text[], lineage jsonb DEFAULT NULL
) RETURNS TABLE (id text, created boolean, state text, payload_differs boolean)
LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
    bad record;
BEGIN
    queue := acta._queue_path(queue);
    SELECT i.nth - 1 AS at, f.what, f.given, f.why INTO bad
    FROM (
        SELECT u.*, ARRAY[
            CASE WHEN u.payload IS NULL THEN 'is missing; pass JSON null for an empty payload' ELSE acta._json_fault(u.payload) END,
            acta._name_fault(u.name),
            acta._label_fault(u.lane),
            CASE WHEN u.priority NOT BETWEEN 0 AND 100 THEN 'is not between 0 and 100' END,
            acta._instant_fault(u.run_at),
            acta._instant_fault(u.expires_at),
            CASE WHEN u.lease < 1 THEN 'must be greater than zero' END,
            acta._label_fault(u.key),
            acta._label_fault(u.dedup_key),
            CASE WHEN u.is_while_live AND u.dedup_key IS NULL THEN 'requires a dedup key' END,
            CASE WHEN u.budget < 1 THEN 'must be at least 1' END,
            CASE WHEN u.backoff IS NOT NULL THEN acta._backoff_fault(u.backoff) END,
            acta._traceparent_fault(u.traceparent)] AS faults
        FROM unnest(payloads, names, lanes, priorities, run_ats, expiries, leases, keys, dedup_keys, while_live, budgets, backoffs,
                    traceparents)
             WITH ORDINALITY u (payload, name, lane, priority, run_at, expires_at, lease, key, dedup_key, is_while_live, budget,
                                backoff, traceparent, nth)) i
    CROSS JOIN LATERAL unnest(
        '{payload,name,lane,priority,runAt,expiresAt,lease,key,dedupKey,whileLive,maxAttempts,backoff,traceparent}'::text[],
        ARRAY[i.payload, i.name, i.lane, i.priority::text, i.run_at::text, i.expires_at::text, i.lease::text, i.key,
              i.dedup_key, i.is_while_live::text, i.budget::text, i.backoff, i.traceparent],
        i.faults) f (what, given, why)
    WHERE num_nonnulls(VARIADIC i.faults) > 0 AND f.why IS NOT NULL
    ORDER BY i.nth LIMIT 1;
    IF FOUND THEN
        PERFORM acta._demand(format(prefix, bad.at) || bad.what, bad.given, bad.why);
    END IF;
    -- Omit columns that are null for every job, which is cheaper.
    RETURN QUERY
    SELECT e.id, e.created, acta._state_name(e.state), e.payload_differs
    FROM acta._enqueue(queue, false, payloads,
                       CASE WHEN cardinality(array_remove(names, NULL)) > 0 THEN names END,
                       CASE WHEN cardinality(array_remove(lanes, NULL)) > 0 THEN lanes END,
                       CASE WHEN cardinality(array_remove(priorities, NULL)) > 0 THEN priorities::smallint[] END,
                       CASE WHEN cardinality(array_remove(run_ats, NULL)) > 0
                            THEN ARRAY(SELECT acta._ms(t) FROM unnest(run_ats) WITH ORDINALITY u (t, nth) ORDER BY nth) END,
                       CASE WHEN cardinality(array_remove(expiries, NULL)) > 0
                            THEN ARRAY(SELECT acta._ms(t) FROM unnest(expiries) WITH ORDINALITY u (t, nth) ORDER BY nth) END,
                       CASE WHEN cardinality(array_remove(leases, NULL)) > 0 THEN leases END,
                       CASE WHEN cardinality(array_remove(keys, NULL)) > 0 THEN keys END,
                       CASE WHEN cardinality(array_remove(dedup_keys, NULL)) > 0 THEN dedup_keys END,
                       CASE WHEN cardinality(array_remove(while_live, NULL)) > 0 THEN while_live END,
                       CASE WHEN cardinality(array_remove(budgets, NULL)) > 0 THEN budgets END,
                       CASE WHEN cardinality(array_remove(retryables, NULL)) > 0 THEN retryables END,
                       CASE WHEN cardinality(array_remove(backoffs, NULL)) > 0
                            THEN ARRAY(SELECT acta._backoff_text(b) FROM unnest(backoffs) WITH ORDINALITY u (b, nth)
                                       ORDER BY nth) END,
                       CASE WHEN cardinality(array_remove(traceparents, NULL)) > 0 THEN traceparents END,
                       CASE WHEN cardinality(array_remove(attribute_sets, NULL)) > 0 THEN attribute_sets END, NULL, NULL,
                       lineage => lineage) e;
END $$;

CREATE OR REPLACE FUNCTION acta.enqueue(
    queue text, payload json, name text DEFAULT NULL, lane text DEFAULT NULL, priority integer DEFAULT NULL,
    run_at timestamptz DEFAULT NULL, expires_at timestamptz DEFAULT NULL, lease interval DEFAULT NULL, key text DEFAULT NULL,
    dedup_key text DEFAULT NULL, while_live boolean DEFAULT false, max_attempts integer DEFAULT NULL,
    retryable boolean DEFAULT NULL, backoff json DEFAULT NULL, traceparent text DEFAULT NULL, timeout interval DEFAULT NULL,
    on_duplicate text DEFAULT NULL, max_delay interval DEFAULT NULL, after text[] DEFAULT NULL, always boolean DEFAULT false
) RETURNS TABLE (id text, created boolean, state text, payload_differs boolean)
LANGUAGE plpgsql
SET search_path = acta, pg_temp AS $$
#variable_conflict use_column
DECLARE
    attributes text;
BEGIN
    IF num_nonnulls(timeout, on_duplicate, max_delay, after) > 0 OR always THEN
        PERFORM _demand('after', a, _id_fault(a)) FROM unnest(after) a;
        PERFORM _demand('timeout', timeout::text, CASE WHEN _interval_ms(timeout) < 1 THEN 'must be greater than zero' END);
        PERFORM _demand('maxDelay', max_delay::text, CASE WHEN _interval_ms(max_delay) < 0 THEN 'is negative' END);
        attributes := jsonb_strip_nulls(jsonb_build_object('timeout', _span_text(_interval_ms(timeout)), 'onDuplicate', on_duplicate,
                                                           'maxDelay', _span_text(_interval_ms(max_delay)), 'after', after,
                                                           'always', nullif(always, false)));
    END IF;
    RETURN QUERY
    SELECT e.id, e.created, e.state, e.payload_differs
    FROM _enqueue_checked(queue, '', ARRAY[_json_text(payload)], ARRAY[name], ARRAY[lane], ARRAY[priority], ARRAY[run_at],
                          ARRAY[expires_at], ARRAY[_interval_ms(lease)], ARRAY[key], ARRAY[dedup_key],
                          ARRAY[CASE WHEN while_live THEN true END], ARRAY[max_attempts], ARRAY[retryable],
                          ARRAY[nullif(_json_text(backoff), 'null')], ARRAY[traceparent], ARRAY[attributes]) e;
END $$;
COMMENT ON FUNCTION acta.enqueue(text, json, text, text, integer, timestamptz, timestamptz, interval, text, text, boolean,
                                 integer, boolean, json, text, interval, text, interval, text[], boolean)
IS 'Adds a job in the caller''s transaction. The job becomes visible at commit; workers do not wait for it.';

-- Adds a JSON array of up to `most` jobs. `lineage` is as for acta._enqueue.
CREATE OR REPLACE FUNCTION acta._enqueue_items(queue text, jobs json, most integer, lineage jsonb)
RETURNS TABLE (id text, created boolean, state text, payload_differs boolean, replaced boolean)
LANGUAGE plpgsql
SET search_path = acta, pg_temp AS $$
#variable_conflict use_column
DECLARE
    supplied record := _members('jobs', jobs, most, _attribute_kinds() || '{"payload": "json", "name": "text", "lane": "text", "priority": "number",
        "runAt": "instant", "expiresAt": "instant", "lease": "span", "key": "text", "dedupKey": "text", "whileLive": "flag",
        "maxAttempts": "number", "retryable": "flag", "backoff": "backoff", "traceparent": "text"}');
    a record;
BEGIN
    IF supplied.size = 0 THEN
        PERFORM _queue_path(queue);
        RETURN;
    END IF;
    WITH each AS (
        SELECT m.nth,
               max(m.val) FILTER (WHERE m.key = 'payload') AS payload, max(m.val) FILTER (WHERE m.key = 'name') AS name,
               max(m.val) FILTER (WHERE m.key = 'lane') AS lane, max(m.val) FILTER (WHERE m.key = 'priority') AS priority,
               max(m.val) FILTER (WHERE m.key = 'runAt') AS run_at, max(m.val) FILTER (WHERE m.key = 'expiresAt') AS expires_at,
               max(m.val) FILTER (WHERE m.key = 'lease') AS lease, max(m.val) FILTER (WHERE m.key = 'key') AS key,
               max(m.val) FILTER (WHERE m.key = 'dedupKey') AS dedup_key,
               max(m.val) FILTER (WHERE m.key = 'whileLive') AS while_live,
               max(m.val) FILTER (WHERE m.key = 'maxAttempts') AS budget,
               max(m.val) FILTER (WHERE m.key = 'retryable') AS retryable,
               max(m.val) FILTER (WHERE m.key = 'backoff') AS backoff,
               max(m.val) FILTER (WHERE m.key = 'traceparent') AS traceparent,
               (jsonb_object_agg(m.key, _attribute(m.nth, m.key, m.val))
                    FILTER (WHERE m.val IS NOT NULL AND _attribute_kinds() ? m.key))::text AS attributes
        FROM unnest(supplied.nths, supplied.keys, supplied.vals) m (nth, key, val)
        GROUP BY m.nth
    )
    SELECT array_agg(e.payload ORDER BY n) AS payloads, array_agg(e.name ORDER BY n) AS names,
           array_agg(e.lane ORDER BY n) AS lanes, array_agg(e.priority::integer ORDER BY n) AS priorities,
           array_agg(_instant_of(e.run_at) ORDER BY n) AS run_ats, array_agg(_instant_of(e.expires_at) ORDER BY n) AS expiries,
           array_agg(_span_of(e.lease) ORDER BY n) AS leases, array_agg(e.key ORDER BY n) AS keys,
           array_agg(e.dedup_key ORDER BY n) AS dedup_keys,
           array_agg(CASE WHEN e.while_live::boolean THEN true END ORDER BY n) AS while_live,
           array_agg(e.budget::integer ORDER BY n) AS budgets, array_agg(e.retryable::boolean ORDER BY n) AS retryables,
           array_agg(e.backoff ORDER BY n) AS backoffs, array_agg(e.traceparent ORDER BY n) AS traceparents,
           array_agg(e.attributes ORDER BY n) AS attribute_sets
    INTO a
    FROM generate_series(1, supplied.size) n LEFT JOIN each e ON e.nth = n;
    RETURN QUERY
    SELECT e.id, e.created, e.state, e.payload_differs, NOT e.created AND (e.attributes ~ {REPLACES}) IS TRUE
    FROM ROWS FROM (_enqueue_checked(queue, 'jobs[%s].', a.payloads, a.names, a.lanes, a.priorities, a.run_ats, a.expiries, a.leases,
                                     a.keys, a.dedup_keys, a.while_live, a.budgets, a.retryables, a.backoffs, a.traceparents,
                                     a.attribute_sets, lineage),
                    unnest(a.attribute_sets)) e (id, created, state, payload_differs, attributes);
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
