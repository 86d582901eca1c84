-- Adding jobs.

-- Raises an error for the first invalid job.
CREATE OR REPLACE FUNCTION acta._check_jobs(has_priority boolean, names text[], priorities smallint[], budgets integer[],
                                            leases bigint[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    clash_at integer;
    clash text;
    known text;
    bad_at integer;
    bad text;
    bad_value bigint;
BEGIN
    IF num_nonnulls(names, priorities, budgets, leases) = 0 THEN
        RETURN;
    END IF;
    -- Find a name that differs only by case from a registered name or from another in this call.
    SELECT c.nth - 1, c.name, c.known INTO clash_at, clash, known
    FROM (
        SELECT i.nth, i.name, n.name AS known, 1 AS which
        FROM (SELECT u.name, min(u.nth) AS nth FROM unnest(names) WITH ORDINALITY u (name, nth) GROUP BY u.name) i
        JOIN acta.names n ON lower(n.name) = lower(i.name COLLATE "C") AND n.name <> i.name
        UNION ALL
        SELECT l.nth, l.name, l.before, 2
        FROM (SELECT u.nth, u.name, lag(u.name) OVER (PARTITION BY lower(u.name COLLATE "C") ORDER BY u.nth) AS before
              FROM unnest(names) WITH ORDINALITY u (name, nth)) l
        WHERE l.before <> l.name) c
    ORDER BY c.nth, c.which LIMIT 1;
    SELECT f.nth - 1, f.what, CASE f.what WHEN 'priority' THEN f.priority WHEN 'maxAttempts' THEN f.budget ELSE f.lease END
    INTO bad_at, bad, bad_value
    FROM (
        SELECT i.nth, i.budget, i.lease, coalesce(i.priority, n.priority) AS priority,
               CASE WHEN NOT has_priority AND coalesce(i.priority, n.priority) IS NOT NULL THEN 'priority'
                    WHEN i.priority NOT BETWEEN 0 AND 100 THEN 'priority'
                    WHEN i.budget < 1 THEN 'maxAttempts'
                    WHEN i.lease < 1 THEN 'lease' END AS what
        FROM unnest(names, priorities, budgets, leases) WITH ORDINALITY i (name, priority, budget, lease, nth)
        LEFT JOIN acta.names n ON n.name = i.name) f
    WHERE f.what IS NOT NULL
    ORDER BY f.nth LIMIT 1;
    IF bad IS NOT NULL AND (clash IS NULL OR bad_at < clash_at) THEN
        PERFORM acta._refuse('invalid', format('job %s: %s %s %s', bad_at, bad, bad_value, CASE
            WHEN bad = 'lease' THEN 'must be greater than zero'
            WHEN bad = 'maxAttempts' THEN 'must be at least 1'
            WHEN has_priority THEN 'is not between 0 and 100'
            ELSE 'is only supported in plain queues; job and transaction queues run in insertion order' END),
            bad, bad_value::text, NULL, bad_at);
    ELSIF clash IS NOT NULL THEN
        PERFORM acta._refuse('case', format('name %I differs from the existing %I only by case', clash, known), 'name', clash,
                             known, clash_at);
    END IF;
END $$;

-- Registers job names.
CREATE OR REPLACE FUNCTION acta._ensure_names(wanted text[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acta.names (name)
    SELECT DISTINCT w.name FROM (SELECT u COLLATE "C" AS name FROM unnest(wanted) u) w
    WHERE w.name IS NOT NULL AND NOT EXISTS (SELECT 1 FROM acta.names k WHERE k.name = w.name) ORDER BY w.name
    ON CONFLICT DO NOTHING;
    -- A concurrent call may have registered one of them in a different case since the check.
    IF EXISTS (SELECT 1 FROM unnest(wanted) w WHERE w IS NOT NULL AND NOT EXISTS (SELECT 1 FROM acta.names k WHERE k.name = w))
    THEN
        PERFORM acta._check_jobs(true, wanted, NULL, NULL, NULL);
    END IF;
END $$;

-- The ids of new jobs: a prefix from `stems` followed by the row number. Without `stems`, the prefixes are generated
-- here (acta-core: JobId::stem).
CREATE OR REPLACE FUNCTION acta._ids(queue text, now_ms bigint, numbers bigint[], stems text[]) RETURNS text[]
LANGUAGE plpgsql VOLATILE AS $$
DECLARE
    digits constant text := '0123456789abcdefghijklmnopqrstuvwxyz';
    -- The numbers of one call usually differ only in the last digit, so the leading digits are cached.
    high bigint := -1;
    before text;
    number bigint;
BEGIN
    IF stems IS NULL THEN
        stems := ARRAY(
            SELECT regexp_replace(queue, '^.*/', '') || '-item-' || acta._base36(now_ms) || '-'
                   || substr(digits, r / 46656 + 1, 1) || substr(digits, r / 1296 % 36 + 1, 1)
                   || substr(digits, r / 36 % 36 + 1, 1) || substr(digits, r % 36 + 1, 1)
            FROM (SELECT floor(random() * 1679616)::integer AS r FROM generate_series(1, cardinality(numbers))) d);
    ELSIF cardinality(stems) > cardinality(numbers) THEN
        stems := stems[1:cardinality(numbers)];
    END IF;
    FOR i IN 1 .. cardinality(numbers) LOOP
        number := numbers[i];
        IF number / 36 <> high THEN
            high := number / 36;
            before := CASE WHEN high > 0 THEN acta._base36(high) ELSE '' END;
        END IF;
        stems[i] := stems[i] || before || substr(digits, (number % 36)::integer + 1, 1);
    END LOOP;
    RETURN stems;
END $$;

-- Null for each job that is to be created. For the others, the holder of its key or the new job (`twin`) that takes it.
CREATE OR REPLACE FUNCTION acta._duplicates(of_ns integer, payloads text[], dedup_keys text[], now_ms bigint) RETURNS acta.answered[]
LANGUAGE plpgsql AS $$
BEGIN
    RETURN ARRAY(
        WITH asked AS (
            SELECT i.*, k.*, i.key IS NULL OR (k.id IS NULL AND i.nth = min(i.nth) OVER (PARTITION BY i.key)) AS is_new
            FROM unnest(payloads, dedup_keys) WITH ORDINALITY i (payload, key, nth)
            LEFT JOIN LATERAL (
                SELECT o.id, o.digest,
                       CASE WHEN o.expires_at IS NULL THEN (SELECT s.state FROM acta.standing s WHERE s.job = o.job) ELSE o.state END AS state
                FROM acta.keys o WHERE o.ns = of_ns AND o.key = i.key AND o.id <> '' AND o.digest <> {RELEASED}
                  AND (o.expires_at <= now_ms) IS NOT TRUE LIMIT 1) k ON true
        ), numbered AS (
            SELECT *, count(*) FILTER (WHERE is_new) OVER (ORDER BY nth) AS created FROM asked
        )
        SELECT CASE WHEN id IS NOT NULL THEN ROW(id, state, acta._digest(payload) <> digest, NULL)::acta.answered
                    WHEN NOT is_new THEN ROW(NULL, NULL, payload <> first_value(payload) OVER w, first_value(created) OVER w)::acta.answered END
        FROM numbered WINDOW w AS (PARTITION BY key ORDER BY nth) ORDER BY nth);
END $$;

-- Locks these keys, and returns how many of them are new. If that is their number, no job is a duplicate.
CREATE OR REPLACE FUNCTION acta._lock_keys(of_ns integer, dedup_keys text[], OUT new_keys integer)
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acta.keys AS k (ns, key, id, digest, state)
    SELECT DISTINCT of_ns, d COLLATE "C", '', 0, 0 FROM unnest(dedup_keys) d WHERE d IS NOT NULL ORDER BY 2
    ON CONFLICT (ns, key) DO UPDATE SET digest = k.digest WHERE false;
    GET DIAGNOSTICS new_keys = ROW_COUNT;
END $$;

-- Adds jobs, all or none, and returns one row each, in order. The arrays are parallel; one that no job uses may be null.
--
-- `own`: the transaction ends with this call. Otherwise no lane is locked, and laned jobs stay pending until the next call
-- on their lane. `are_free`: the caller knows that the deduplication keys are free and stores them itself.
-- `is_debounced`: the jobs that these replace have been dealt with, and so have their links. `lineage`: they are children.
CREATE OR REPLACE FUNCTION acta._enqueue(
    queue text, own boolean, payloads text[], names text[], lanes text[], priorities smallint[], run_ats bigint[],
    expiries bigint[], leases bigint[], keys text[], dedup_keys text[], while_live boolean[], budgets integer[],
    retryables boolean[], backoffs text[], traceparents text[], attribute_sets text[], now_ms bigint, stems text[],
    are_free boolean DEFAULT false, is_debounced boolean DEFAULT false, lineage jsonb DEFAULT NULL
) RETURNS TABLE (id text, created boolean, state smallint, payload_differs boolean)
LANGUAGE plpgsql {STABLE_PLANS} AS $$
#variable_conflict use_column
DECLARE
    has_begun boolean := _begin(own);
    space namespaces := _ensure_namespace(queue);
    default_attempts integer := _default_attempts(space);
    fair_by text := CASE WHEN own THEN space.policy ->> 'fairBy' END;
    named record;
    replaces boolean := false;
    new_keys integer;
    duplicates answered[];
    new_names text[];
    numbers bigint[];
    ids text[];
    states smallint[];
    lane_numbers bigint[];
    lane_pauses boolean[];
BEGIN
    IF space.policy ? 'jobName' THEN
        names := ARRAY(SELECT coalesce(i.name, space.policy ->> 'jobName') FROM unnest(payloads, names) i (payload, name));
    END IF;
    IF space.policy ? 'uniqueKeys' AND keys IS NOT NULL THEN
        SELECT array_agg(coalesce(i.dedup_key, i.key)), array_agg(i.is_while_live AND i.dedup_key IS NOT NULL) INTO dedup_keys, while_live
        FROM unnest(dedup_keys, keys, while_live) i (dedup_key, key, is_while_live);
    END IF;
    SELECT array_remove(names, NULL) <@ coalesce(array_agg(n.name), '{}') AS are_known, min(n.priority) AS priority, min(n.lane) AS lane
    INTO named FROM names n WHERE n.name = ANY (names);
    IF NOT named.are_known OR num_nonnulls(priorities, budgets, leases, named.priority) > 0 THEN
        PERFORM _check_jobs((_family(queue)).has_priority, names, priorities, budgets, leases);
    END IF;

    IF attribute_sets IS NOT NULL AND NOT is_debounced THEN
        replaces := _check_attributes(attribute_sets, dedup_keys);
    END IF;
    IF lineage IS NOT NULL OR (NOT is_debounced AND array_to_string(attribute_sets, '') ~ '"(after|always|ref|parent)":') THEN
        RETURN QUERY SELECT * FROM _enqueue_linked(space, own, payloads, names, lanes, priorities, run_ats, expiries, leases, keys, dedup_keys, while_live,
                                                   budgets, retryables, backoffs, traceparents, attribute_sets, now_ms, stems, replaces, lineage);
        RETURN;
    ELSIF replaces THEN
        RETURN QUERY SELECT * FROM _enqueue_replacing(space, own, payloads, names, lanes, priorities, run_ats, expiries, leases, keys, dedup_keys,
                                                      while_live, budgets, retryables, backoffs, traceparents, attribute_sets, now_ms, stems);
        RETURN;
    END IF;

    -- Lock keys, then names, then lanes.
    IF NOT are_free AND array_remove(dedup_keys, NULL) <> '{}' THEN
        new_keys := _lock_keys(space.ns, dedup_keys);
    END IF;
    IF new_keys < cardinality(array_remove(dedup_keys, NULL)) THEN
        now_ms := _now(now_ms);
        duplicates := _duplicates(space.ns, payloads, dedup_keys, now_ms);
        -- Each at its index in the call, which an error names.
        new_names := ARRAY(SELECT CASE WHEN i.payload_differs IS NULL THEN i.name END FROM unnest(names, duplicates) i (name));
        SELECT array_agg(payload), array_agg(name), array_agg(lane), array_agg(priority), array_agg(run_at), array_agg(expires_at),
               array_agg(lease), array_agg(key), array_agg(dedup_key), array_agg(is_while_live), array_agg(budget),
               array_agg(retryable), array_agg(backoff), array_agg(traceparent), array_agg(attributes)
        INTO payloads, names, lanes, priorities, run_ats, expiries, leases, keys, dedup_keys, while_live, budgets, retryables,
             backoffs, traceparents, attribute_sets
        FROM unnest(payloads, names, lanes, priorities, run_ats, expiries, leases, keys, dedup_keys, while_live, budgets, retryables,
                    backoffs, traceparents, attribute_sets, duplicates)
             i (payload, name, lane, priority, run_at, expires_at, lease, key, dedup_key, is_while_live, budget, retryable, backoff,
                traceparent, attributes)
        WHERE i.payload_differs IS NULL;
    END IF;
    IF NOT named.are_known THEN
        PERFORM _ensure_names(coalesce(new_names, names));
    END IF;
    IF NOT named.are_known OR named.lane IS NOT NULL THEN
        lanes := ARRAY(SELECT coalesce(i.lane, (SELECT n.lane FROM names n WHERE n.name = i.name)) FROM unnest(names, lanes) i (name, lane));
    END IF;
    IF own AND lanes IS NOT NULL AND EXISTS (SELECT FROM standing s WHERE s.ns = space.ns AND s.arriving = ANY (lanes)) THEN
        PERFORM _lock_lanes(space.ns, lanes);
        -- If more are pending than one transaction attaches, the new jobs are pending behind them.
        own := NOT _admit_into(space.ns, array_remove(lanes, NULL), {MAX_ADMITTED}, _now(now_ms));
    END IF;
    IF own AND array_remove(lanes, NULL) <> '{}' THEN
        SELECT * INTO lane_numbers, lane_pauses, states FROM _join_lanes(space.ns, lanes, run_ats, now_ms);
    END IF;

    now_ms := _now(now_ms);
    numbers := ARRAY(SELECT nextval('acta.numbers') FROM generate_series(1, cardinality(payloads)));
    ids := _ids(queue, now_ms, numbers, stems);
    WITH new AS (
        SELECT i.*, coalesce(n.number, 0) AS number, coalesce(i.own_priority, n.priority, {DEFAULT_PRIORITY}) AS priority, n.retention_ms,
               coalesce(i.budget, n.max_attempts, _integer_of(_setting(space.policy, i.name, 'maxAttempts')), default_attempts) AS max_attempts,
               coalesce(i.may_retry, n.retryable, _setting(space.policy, i.name, 'retryable')::boolean, true) AS retryable,
               coalesce(i.own_backoff, n.backoff, _setting(space.policy, i.name, 'backoff')::text) AS backoff,
               coalesce(i.lane_state, CASE WHEN i.lane IS NOT NULL THEN {BLOCKED} WHEN i.run_at > now_ms THEN {SCHEDULED} ELSE {READY} END) AS state
        FROM unnest(numbers, ids, payloads, names, lanes, lane_numbers, lane_pauses, states, priorities, run_ats, expiries, leases, keys,
                    dedup_keys, while_live, budgets, retryables, backoffs, traceparents, attribute_sets)
             i (job, id, payload, name, lane, lane_number, lane_paused, lane_state, own_priority, run_at, expires_at, lease, key,
                dedup_key, is_while_live, budget, may_retry, own_backoff, traceparent, attributes)
        LEFT JOIN names n ON n.name = i.name
    ), specs AS (
        INSERT INTO jobs (job, created_at, lease_ms, ns, id, name, lane, key, dedup_key, backoff, traceparent, attributes, payload)
        SELECT job, now_ms, lease, space.ns, id, name, lane, key, dedup_key, backoff, traceparent, attributes, payload FROM new
    ), watermarks AS (
        INSERT INTO lines (ns, name, priority, floor)
        SELECT space.ns, n.number, n.priority, 0 FROM new n WHERE own GROUP BY 2, 3
        HAVING NOT EXISTS (SELECT FROM lines l WHERE l.ns = space.ns AND l.name = n.number AND l.priority = n.priority)
        ORDER BY 2, 3 ON CONFLICT DO NOTHING
    ), added AS (
        INSERT INTO standing (job, place, lane, arriving, run_at, expires_at, due_at, retention_ms, ns, name, max_attempts, state, priority,
                              generation, limit_key, flags)
        SELECT job, job, lane_number, CASE WHEN NOT own THEN lane END, run_at, expires_at,
               least(CASE WHEN state = {SCHEDULED} THEN run_at END, expires_at), retention_ms, space.ns, number, max_attempts, state, priority,
               space.generation, CASE WHEN fair_by IS NOT NULL AND state = {READY} THEN _turn_key(fair_by, priority, payload) END,
               CASE WHEN retryable THEN 0 ELSE {NOT_RETRYABLE} END
               | CASE WHEN dedup_key IS NULL THEN 0 WHEN is_while_live THEN {KEY_WHILE_LIVE} ELSE {KEY_KEPT} END
               | CASE WHEN lane_paused AND state <> {BLOCKED} THEN {LANE_PAUSED} ELSE 0 END
               -- Logical replication copies watermarks but not sequences, so a new job can be below one.
               | CASE WHEN own AND fair_by IS NULL AND state = {READY} AND job >= (SELECT coalesce(max(l.floor), 0) FROM lines l WHERE l.ns = space.ns)
                      THEN {FRESH} ELSE 0 END
        FROM new
    )
    SELECT ARRAY(SELECT n.state FROM new n ORDER BY n.job) INTO states;
    IF strpos(array_to_string(attribute_sets, ''), '"attachments":') > 0 THEN
        PERFORM _take_uploads(space.path, numbers, attribute_sets, now_ms);
    END IF;
    PERFORM _count(space.ns, now_ms, '{}', states);
    -- A caller's transaction must not lock the queue's row; maintenance finds its jobs.
    IF own AND expiries IS NOT NULL THEN
        PERFORM _lower_due_from(space.ns, (SELECT min(x) FROM unnest(expiries) x));
    END IF;
    IF new_keys IS NOT NULL THEN
        UPDATE keys k SET id = m.id, job = m.job, digest = _digest(m.payload), state = m.state, expires_at = NULL
        FROM unnest(numbers, ids, states, payloads, dedup_keys) m (job, id, state, payload, dedup_key)
        CROSS JOIN LATERAL (SELECT o.ctid AS at FROM keys o WHERE o.ns = space.ns AND o.key = m.dedup_key LIMIT 1) o
        WHERE k.ctid = o.at;
    END IF;
    IF duplicates IS NULL THEN
        RETURN QUERY SELECT unnest(ids), true, unnest(states), false;
        RETURN;
    END IF;
    -- Subscripting a text array takes linear time, and a jsonb array constant time.
    RETURN QUERY
    SELECT coalesce(d.id, (SELECT to_jsonb(ids)) ->> d.nth_new - 1), d.payload_differs IS NULL, coalesce(d.state, states[d.nth_new]),
           d.payload_differs IS TRUE
    FROM (SELECT d.*, coalesce(d.twin, count(*) FILTER (WHERE d.payload_differs IS NULL) OVER (ORDER BY d.ordinality))::integer AS nth_new
          FROM unnest(duplicates) WITH ORDINALITY d) d
    ORDER BY d.ordinality;
END $$;
