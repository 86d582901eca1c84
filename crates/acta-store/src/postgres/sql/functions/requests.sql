-- What a request to add jobs needs beyond acta._add.

-- Adds jobs under an idempotency key, as acta-core's Store::add_request. The answers to a repeat have no state.
--
-- `delivery_keys` has a key for each job. Where the request can have timed keys, which begin with `timed_stem`, those
-- replace both these and its record (acta-core: Rules::add_timed).
CREATE OR REPLACE FUNCTION acta._add_keyed(queue text, jobs acta.new_job[], stems text[], now_ms bigint,
                                           delivery_keys text[], request acta.request_record, timed_stem text)
RETURNS acta.added[]
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    space namespaces := _open(queue, required => false);
    locked constant text := pg_advisory_xact_lock({RECORD_LOCK}, hashtext(request.key));
    began constant bigint := _now(now_ms);
    earlier record;
    needs_record constant boolean := timed_stem IS NULL OR cardinality(jobs) = 0 OR EXISTS (
        SELECT FROM records r WHERE r.kind = 'request' AND r.key = request.key AND r.expires_at + 0 > began);
    content bigint := 0;
    added added[];
BEGIN
    -- With a list of keys or the expiry in the lookup, a plan made for an empty table would read all the queue's keys.
    SELECT k.key, k.digest INTO earlier FROM (VALUES (delivery_keys[1]), (timed_stem || '0')) d (key), LATERAL (
        SELECT o.key, o.digest, o.expires_at FROM keys o WHERE o.ns = space.ns AND o.key = d.key LIMIT 1) k
    WHERE k.expires_at > began;
    IF coalesce(earlier.key = timed_stem || '0', earlier.key IS NULL AND NOT needs_record) THEN
        content := _digest(request.value);
        IF earlier.digest <> content THEN
            PERFORM _refuse_reuse();
        END IF;
        FOR nth IN 1 .. cardinality(jobs) LOOP
            delivery_keys[nth] := timed_stem || (nth - 1)::text;
        END LOOP;
    ELSE
        PERFORM _take_request(request, began);
    END IF;
    -- The keys of a request are stored together and expire together.
    IF earlier.key IS NOT NULL THEN
        PERFORM _await_standbys();
        RETURN ARRAY(SELECT ROW(k.id, false, NULL, false)::added FROM unnest(delivery_keys) d, LATERAL (
            SELECT o.id FROM keys o WHERE o.ns = space.ns AND o.key = d LIMIT 1) k);
    END IF;
    -- acta._add would first open the queue again.
    IF cardinality(jobs) = 1 AND stems IS NOT NULL THEN
        added := _add_plain(space, jobs[1], stems[1], now_ms);
    END IF;
    added := coalesce(added, _add(queue, true, jobs, stems, now_ms));
    IF space.ns IS NULL THEN
        space := _namespace(queue);
    END IF;
    PERFORM _keep_request_keys(space, delivery_keys, added, array_fill(content, ARRAY[cardinality(jobs)]), began);
    RETURN added;
END $$;

-- Adds one job for each of several requests, as acta._add_keyed would under their timed keys. If one of them may be a
-- repeat or be refused on its own, it adds nothing and returns no answers.
CREATE OR REPLACE FUNCTION acta._add_requests(queue text, jobs acta.new_job[], stems text[], now_ms bigint,
                                              record_keys text[], timed_keys text[], untimed_keys text[],
                                              contents bigint[]) RETURNS acta.added[]
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    space constant namespaces := _open(queue, required => false);
    added added[];
BEGIN
    -- A batch is accepted whole if there is room for one job.
    IF space.ns IS NULL OR space.policy ? 'maxBacklog' THEN
        RETURN '{}';
    END IF;
    IF NOT (SELECT bool_and(pg_try_advisory_xact_lock({RECORD_LOCK}, hashtext(k))) AND count(DISTINCT k) = count(*)
            FROM unnest(record_keys) k) THEN
        RETURN '{}';
    END IF;
    IF EXISTS (SELECT FROM unnest(record_keys) d, LATERAL (
                   SELECT FROM records r WHERE r.kind = 'request' AND r.key = d LIMIT 1) r)
       OR EXISTS (SELECT FROM unnest(timed_keys || untimed_keys) d, LATERAL (
                      SELECT FROM keys o WHERE o.ns = space.ns AND o.key = d LIMIT 1) k) THEN
        RETURN '{}';
    END IF;
    added := _add(queue, true, jobs, stems, now_ms);
    PERFORM _keep_request_keys(space, timed_keys, added, contents, _now(now_ms));
    RETURN added;
END $$;

-- Stores the delivery key of each job that a request has added, and whether it is new (acta-core: KeyRecord::CREATED).
CREATE OR REPLACE FUNCTION acta._keep_request_keys(space acta.namespaces, delivery_keys text[], added acta.added[],
                                                   contents bigint[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    stored integer;
BEGIN
    INSERT INTO acta.keys AS k (ns, key, id, digest, state, expires_at)
    SELECT space.ns, d.key, d.id, d.content, CASE WHEN d.created THEN {READY} ELSE {SUCCEEDED} END,
           least({MAX_TIME}, now_ms + greatest(
               coalesce(acta._span_of(space.policy ->> 'keyRetention'), {REQUEST_RETENTION}), {MIN_REQUEST_RETENTION}))
    FROM unnest(delivery_keys, contents, added) d (key, content) ORDER BY d.key COLLATE "C"
    ON CONFLICT (ns, key) DO UPDATE
    SET id = excluded.id, digest = excluded.digest, state = excluded.state, expires_at = excluded.expires_at
    WHERE k.expires_at <= now_ms;
    GET DIAGNOSTICS stored = ROW_COUNT;
    IF stored < cardinality(added) THEN
        -- An earlier release, which does not keep the record locked, has just added the request. The caller retries.
        RAISE lock_not_available USING MESSAGE = 'another process is adding the same request';
    END IF;
END $$;

-- Saves the record of a request, unless it is a repeat. Refuses a key that a different request has used.
CREATE OR REPLACE FUNCTION acta._take_request(request acta.request_record, now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    saved constant text := (SELECT r.value FROM acta.records r
                            WHERE r.kind = 'request' AND r.key = request.key AND r.expires_at > now_ms);
BEGIN
    IF saved <> request.value THEN
        PERFORM acta._refuse_reuse();
    ELSIF saved IS NULL THEN
        INSERT INTO acta.records (kind, key, value, expires_at)
        VALUES ('request', request.key, request.value, request.expires_at)
        ON CONFLICT (kind, key) DO UPDATE SET value = excluded.value, expires_at = excluded.expires_at;
    END IF;
END $$;

CREATE OR REPLACE FUNCTION acta._refuse_reuse() RETURNS void
LANGUAGE sql AS $$
    SELECT acta._refuse('reused', 'this Idempotency-Key was used for a different request; use a new key')
$$;

-- For each key, the newest job that has it and is older than its row in `befores`, or else nulls. It reads no payload.
CREATE OR REPLACE FUNCTION acta._newest_by_key(queue text, keys text[], befores bigint[])
RETURNS TABLE (id text, name text, lane text, key text, dedup_key text, payload text, created_at bigint, backoff text,
               lease_ms bigint, traceparent text, attributes text)
LANGUAGE plpgsql STABLE {INDEX_PLANS} SET enable_sort = off AS $$
DECLARE
    of_ns constant integer := (_namespace(queue)).ns;
BEGIN
    IF of_ns IS NULL THEN
        PERFORM _refuse('missing', format('there is no queue %s', queue), 'queue', queue);
    END IF;
    RETURN QUERY
    SELECT j.id, j.name, j.lane, j.key, j.dedup_key, 'null', j.created_at, j.backoff, j.lease_ms, j.traceparent,
           j.attributes
    FROM unnest(keys, befores) i (key, before) LEFT JOIN LATERAL (
        -- The range makes the index of keys the only one that has the order.
        SELECT * FROM jobs o
        WHERE o.ns = of_ns AND o.key BETWEEN i.key AND i.key
          AND (o.key, o.job) < (i.key, coalesce(i.before, 9223372036854775807))
        ORDER BY o.key DESC, o.job DESC LIMIT 1) j ON true;
END $$;
