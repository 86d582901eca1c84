-- Enqueues that replace the job with their deduplication key, as in acta-core's rules::debounce.

-- Refuses invalid attributes (acta-core: Attributes::check), and returns whether a job replaces another.
CREATE OR REPLACE FUNCTION acta._check_attributes(attribute_sets text[], dedup_keys text[]) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    oldest integer := (SELECT g.oldest_format FROM acta.ledger g WHERE g.one);
    bad record;
BEGIN
    SELECT (i.nth - 1)::integer AS at, f.*, a ->> f.what AS given INTO bad
    FROM unnest(attribute_sets, dedup_keys) WITH ORDINALITY i (attributes, dedup_key, nth), CAST(i.attributes AS jsonb) a,
         LATERAL (VALUES ('onDuplicate', 'requires a deduplication key; set dedupKey, or a key and unique', a ->> 'onDuplicate' = 'replace' AND i.dedup_key IS NULL),
                         ('onDuplicate', 'is neither skip nor replace', a ->> 'onDuplicate' NOT IN ('skip', 'replace')),
                         ('maxDelay', 'requires onDuplicate: replace', a ? 'maxDelay' AND a ->> 'onDuplicate' IS DISTINCT FROM 'replace'),
                         ('timeout', 'must be greater than zero', acta._span_of(a ->> 'timeout') = 0),
                         ('onDuplicate', NULL, oldest < {CONTROLS_FORMAT} AND a ->> 'onDuplicate' = 'replace'),
                         ('timeout', NULL, oldest < {CONTROLS_FORMAT} AND a ? 'timeout')) f (what, why, applies)
    WHERE f.applies ORDER BY i.nth, f.why LIMIT 1;
    IF bad.why IS NOT NULL THEN
        PERFORM acta._refuse('invalid', format('%s %L %s', bad.what, bad.given, bad.why), bad.what, bad.given, at_index => bad.at);
    ELSIF FOUND THEN
        PERFORM acta._refuse('unfinalized', format('%s cannot be used while the ledger admits format %s; replace the older processes, '
                             'then run `orchestrator migrate --finalize`', bad.what, oldest), bad.what, at_index => bad.at);
    END IF;
    RETURN array_to_string(attribute_sets, '') ~ {REPLACES};
END $$;

-- Whether a lane's head has this deduplication key.
CREATE OR REPLACE FUNCTION acta._is_led_by(of_ns integer, of_lane text, of_key text) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM acta.lanes l,
            LATERAL (SELECT s.job FROM acta.standing s WHERE s.lane = l.lane AND s.state BETWEEN {READY} AND {WAITING} LIMIT 1) head
        WHERE l.ns = of_ns AND l.name = of_lane AND (SELECT j.dedup_key FROM acta.jobs j WHERE j.job = head.job) = of_key);
END $$;

-- Gives the key's job the new times if it can be replaced, and returns its row and state. Otherwise it frees the key, and returns
-- the lane in which the new job must follow an unfinished one. The caller has locked what this changes.
CREATE OR REPLACE FUNCTION acta._debounce_key(space acta.namespaces, own boolean, of_key text, new_name text, new_run_at bigint,
                                              new_expiry bigint, max_delay bigint, now_ms bigint,
                                              OUT replaced bigint, OUT new_state smallint, OUT behind_in text)
LANGUAGE plpgsql AS $$
DECLARE
    holder record;
BEGIN
    SELECT j.job, j.id, j.name, j.lane, j.created_at, s.state, s.fence, (j.attributes ~ '"(depth|after|attachments)":') IS TRUE AS is_tied
    INTO holder
    FROM acta.keys k, LATERAL (SELECT * FROM acta.jobs o WHERE o.job = k.job LIMIT 1) j,
         LATERAL (SELECT * FROM acta.standing o WHERE o.job = k.job LIMIT 1) s
    WHERE k.ns = space.ns AND k.key = of_key AND k.expires_at IS NULL
      AND (s.state < {SUCCEEDED} OR (s.fence = 0 AND acta._is_led_by(space.ns, j.lane, of_key)));
    IF holder.fence = 0 AND holder.state < {SUCCEEDED} AND holder.name IS NOT DISTINCT FROM new_name AND NOT holder.is_tied THEN
        new_run_at := CASE WHEN new_run_at IS NOT NULL THEN least(new_run_at, holder.created_at + max_delay) END;
        new_state := CASE WHEN holder.state = {BLOCKED} THEN {BLOCKED} WHEN new_run_at > now_ms THEN {SCHEDULED} ELSE {READY} END;
        UPDATE acta.standing s
        SET state = new_state, run_at = new_run_at, expires_at = new_expiry, flags = s.flags & ~{FRESH}, limit_key = NULL,
            wait_until = CASE WHEN new_state <> {READY} THEN NULL WHEN s.state = {READY} THEN s.wait_until
                              ELSE acta._ready_since(least(s.run_at, new_expiry), now_ms) END,
            due_at = least(CASE WHEN new_state = {SCHEDULED} THEN new_run_at END, new_expiry), generation = space.generation
        WHERE s.job = holder.job;
        PERFORM acta._count(space.ns, now_ms, ARRAY[holder.state], ARRAY[new_state]);
        PERFORM acta._lower_due_from(space.ns, new_expiry) WHERE own AND new_expiry IS NOT NULL;
        replaced := holder.job;
        RETURN;
    END IF;
    UPDATE acta.keys k SET id = '', job = NULL WHERE k.ns = space.ns AND k.key = of_key;
    behind_in := coalesce(holder.lane, 'after:' || holder.id);
    IF holder.job IS NOT NULL AND holder.lane IS NULL THEN
        WHILE acta._is_lane_in_use(space.ns, behind_in) LOOP
            behind_in := behind_in || '+';
        END LOOP;
        UPDATE acta.jobs j SET lane = behind_in WHERE j.job = holder.job;
        UPDATE acta.standing s SET lane = (SELECT n.numbers[1] FROM acta._join_lanes(space.ns, ARRAY[behind_in], NULL, now_ms) n)
        WHERE s.job = holder.job;
    END IF;
END $$;

-- Gives a job the payload and the options of its replacement, which is an item of acta._enqueue_replacing. Returns its id.
CREATE OR REPLACE FUNCTION acta._replace(space acta.namespaces, of_job bigint, item record, OUT replaced text)
LANGUAGE plpgsql AS $$
DECLARE
    own record;
BEGIN
    SELECT coalesce(item.priority, n.priority, {DEFAULT_PRIORITY}) AS priority,
           coalesce(item.budget, n.max_attempts, acta._integer_of(acta._setting(space.policy, item.name, 'maxAttempts')),
                    acta._default_attempts(space)) AS max_attempts,
           coalesce(item.backoff, n.backoff, acta._setting(space.policy, item.name, 'backoff')::text) AS backoff,
           CASE WHEN coalesce(item.retryable, n.retryable, acta._setting(space.policy, item.name, 'retryable')::boolean, true) THEN 0 ELSE {NOT_RETRYABLE} END
               | CASE WHEN item.is_while_live THEN {KEY_WHILE_LIVE} ELSE {KEY_KEPT} END AS flags
    INTO own FROM (SELECT) one LEFT JOIN acta.names n ON n.name = item.name;
    UPDATE acta.jobs j
    SET payload = item.payload, key = item.key, lease_ms = item.lease, backoff = own.backoff, traceparent = item.traceparent, attributes = item.attributes
    WHERE j.job = of_job RETURNING j.id INTO replaced;
    UPDATE acta.standing s SET priority = own.priority, max_attempts = own.max_attempts, flags = s.flags & ~{OPTION_FLAGS} | own.flags
    WHERE s.job = of_job AND (s.priority, s.max_attempts, s.flags & {OPTION_FLAGS}) <> (own.priority, own.max_attempts, own.flags);
    UPDATE acta.keys k SET digest = acta._digest(item.payload) WHERE k.ns = space.ns AND k.key = item.dedup_key;
END $$;

-- Locks the jobs that `replaced` keys belong to, where acta._debounce_key changes them, after their lanes. It returns the lanes that
-- it has locked. In a caller's transaction, a job that has started and has a lane needs no lock.
CREATE OR REPLACE FUNCTION acta._lock_replaced(of_ns integer, own boolean, replaced text[], new_lanes text[]) RETURNS text[]
LANGUAGE plpgsql AS $$
DECLARE
    holders bigint[];
    locked text[];
BEGIN
    SELECT array_agg(k.job) FILTER (WHERE s.fence = 0 OR j.lane IS NULL), array_agg(j.lane) FILTER (WHERE own OR s.fence = 0)
    INTO holders, locked
    FROM unnest(replaced) r (key), LATERAL (SELECT o.job FROM acta.keys o WHERE o.ns = of_ns AND o.key = r.key AND o.expires_at IS NULL LIMIT 1) k,
         LATERAL (SELECT o.lane FROM acta.jobs o WHERE o.job = k.job LIMIT 1) j,
         LATERAL (SELECT o.fence FROM acta.standing o WHERE o.job = k.job AND (o.state < {SUCCEEDED} OR o.fence = 0) LIMIT 1) s;
    locked := locked || CASE WHEN own THEN new_lanes END;
    IF NOT own AND array_remove(locked, NULL) <> '{}' THEN
        -- See acta._admissible. The number of locks that a server has room for is limited.
        PERFORM pg_advisory_xact_lock_shared({REPLACING_LOCK}, of_ns);
        PERFORM pg_advisory_xact_lock({REPLACED_LANE_LOCK}, l.number)
        FROM (SELECT DISTINCT hashtext(of_ns || ' ' || n) AS number FROM unnest(locked) n WHERE n IS NOT NULL ORDER BY 1 LIMIT 50) l;
    END IF;
    PERFORM acta._lock_lanes(of_ns, locked);
    PERFORM FROM acta.standing s WHERE s.job = ANY (holders) ORDER BY s.job FOR UPDATE;
    RETURN locked;
END $$;

-- acta._enqueue for checked jobs of which some replace others. They are added one at a time, unless all their keys are new.
CREATE OR REPLACE FUNCTION acta._enqueue_replacing(
    space acta.namespaces, own boolean, payloads text[], names text[], lanes text[], priorities smallint[], run_ats bigint[],
    expiries bigint[], leases bigint[], keys text[], dedup_keys text[], while_live boolean[], budgets integer[],
    retryables boolean[], backoffs text[], traceparents text[], attribute_sets text[], now_ms bigint, stems text[]
) RETURNS TABLE (id text, created boolean, state smallint, payload_differs boolean)
LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
    unused_stems constant jsonb := to_jsonb(stems);
    added integer := 0;
    checked_at bigint;
    skipped boolean[];
    locked text[];
    item record;
    replaced bigint;
    behind_in text;
BEGIN
    run_ats := ARRAY(SELECT CASE WHEN i.run_at IS NOT NULL THEN least(i.run_at, acta._now(now_ms) + acta._span_of(i.attributes::json ->> 'maxDelay')) END
                     FROM unnest(run_ats, attribute_sets) i (run_at, attributes));
    IF acta._lock_keys(space.ns, dedup_keys) = cardinality(array_remove(dedup_keys, NULL)) THEN
        RETURN QUERY SELECT * FROM acta._enqueue(space.path, own, payloads, names, lanes, priorities, run_ats, expiries, leases, keys, dedup_keys,
                                                 while_live, budgets, retryables, backoffs, traceparents, attribute_sets, now_ms, stems,
                                                 is_debounced => true);
        RETURN;
    END IF;
    -- Names are locked before lanes. A skipped duplicate registers none, so it stays one if its key expires meanwhile.
    IF EXISTS (SELECT FROM unnest(names) w WHERE w IS NOT NULL AND NOT EXISTS (SELECT FROM acta.names k WHERE k.name = w)) THEN
        checked_at := acta._now(now_ms);
        skipped := ARRAY(SELECT i.payload_differs IS NOT NULL AND (i.attributes ~ {REPLACES}) IS NOT TRUE
                         FROM unnest(attribute_sets, acta._duplicates(space.ns, payloads, dedup_keys, checked_at)) i (attributes));
        PERFORM acta._ensure_names(ARRAY(SELECT CASE WHEN NOT i.is_skipped THEN i.name END FROM unnest(names, skipped) i (name, is_skipped)));
    END IF;
    locked := acta._lock_replaced(
        space.ns, own, ARRAY(SELECT i.key FROM unnest(dedup_keys, attribute_sets) i (key, attributes) WHERE i.attributes ~ {REPLACES}),
        lanes || ARRAY(SELECT n.lane FROM acta.names n WHERE n.name = ANY (names)));
    now_ms := acta._now(now_ms);
    FOR item IN SELECT * FROM unnest(payloads, names, lanes, priorities, run_ats, expiries, leases, keys, dedup_keys, while_live, budgets,
                                     retryables, backoffs, traceparents, attribute_sets, skipped)
                     i (payload, name, lane, priority, run_at, expires_at, lease, key, dedup_key, is_while_live, budget, retryable, backoff,
                        traceparent, attributes, is_skipped)
    LOOP
        id := NULL;
        behind_in := NULL;
        IF item.attributes ~ {REPLACES} THEN
            SELECT d.replaced, false, d.new_state, false, d.behind_in INTO replaced, created, state, payload_differs, behind_in
            FROM acta._debounce_key(space, own, item.dedup_key, item.name, item.run_at, item.expires_at,
                                    acta._span_of(item.attributes::json ->> 'maxDelay'), now_ms) d;
            id := CASE WHEN replaced IS NOT NULL THEN acta._replace(space, replaced, item) END;
        END IF;
        IF id IS NULL THEN
            item.lane := coalesce(behind_in, item.lane);
            SELECT * INTO id, created, state, payload_differs
            FROM acta._enqueue(space.path, own, ARRAY[item.payload], ARRAY[item.name], ARRAY[item.lane], ARRAY[item.priority], ARRAY[item.run_at],
                               ARRAY[item.expires_at], ARRAY[item.lease], ARRAY[item.key], ARRAY[item.dedup_key], ARRAY[item.is_while_live],
                               ARRAY[item.budget], ARRAY[item.retryable], ARRAY[item.backoff], ARRAY[item.traceparent], ARRAY[item.attributes],
                               CASE WHEN item.is_skipped THEN checked_at ELSE now_ms END,
                               CASE WHEN stems IS NOT NULL THEN ARRAY[unused_stems ->> added] END, is_debounced => true);
            added := added + created::integer;
        END IF;
        RETURN NEXT;
    END LOOP;
    PERFORM acta._drop_unused_lanes(space.ns, locked);
END $$;
