-- What a request to add jobs needs beyond acta._add.

-- Adds jobs under an idempotency key, as acta-core's Store::add_request. `delivery_keys` has a key for each job, and
-- the last three arguments are the request's record. The answers to a repeat have no state.
CREATE OR REPLACE FUNCTION acta._add_request(queue text, jobs acta.new_job[], stems text[], now_ms bigint,
                                             delivery_keys text[], record_key text, content text, checked_until bigint)
RETURNS acta.added[]
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    space namespaces := _open(queue, required => false);
    locked constant text := pg_advisory_xact_lock({RECORD_LOCK}, hashtext(record_key));
    began constant bigint := _now(now_ms);
    saved constant text := (SELECT r.value FROM records r
                            WHERE r.kind = 'request' AND r.key = record_key AND r.expires_at > began);
    added added[];
    stored integer;
BEGIN
    IF saved <> content THEN
        PERFORM _refuse('reused', 'this Idempotency-Key was used for a different request; use a new key');
    ELSIF saved IS NULL THEN
        INSERT INTO records (kind, key, value, expires_at) VALUES ('request', record_key, content, checked_until)
        ON CONFLICT (kind, key) DO UPDATE SET value = excluded.value, expires_at = excluded.expires_at;
    END IF;
    -- The keys of a request are stored together and expire together.
    added := ARRAY(SELECT ROW(k.id, false, NULL, false)::added FROM unnest(delivery_keys) d, LATERAL (
        SELECT o.id, o.expires_at FROM keys o WHERE o.ns = space.ns AND o.key = d LIMIT 1) k
        WHERE k.expires_at > began);
    IF cardinality(added) > 0 AND cardinality(added) = cardinality(jobs) THEN
        PERFORM _await_standbys();
        RETURN added;
    END IF;
    added := _add(queue, true, jobs, stems, now_ms);
    IF space.ns IS NULL THEN
        space := _namespace(queue);
    END IF;
    INSERT INTO keys AS k (ns, key, id, digest, state, expires_at)
    SELECT space.ns, d.key, d.id, 0, {SUCCEEDED}, least({MAX_TIME}, began + greatest(
        coalesce(_span_of(space.policy ->> 'keyRetention'), {REQUEST_RETENTION}), {MIN_REQUEST_RETENTION}))
    FROM unnest(delivery_keys, added) d (key) ORDER BY d.key COLLATE "C"
    ON CONFLICT (ns, key) DO UPDATE SET id = excluded.id, expires_at = excluded.expires_at WHERE k.expires_at <= began;
    GET DIAGNOSTICS stored = ROW_COUNT;
    IF stored < cardinality(jobs) THEN
        -- An earlier release, which does not keep the record locked, has just added the request. The caller retries.
        RAISE lock_not_available USING MESSAGE = 'another process is adding the same request';
    END IF;
    -- Last, because claims lock records after lanes.
    PERFORM _remove_expired_records(began);
    RETURN added;
END $$;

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
