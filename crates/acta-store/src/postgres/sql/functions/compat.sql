-- The entry points that earlier releases call. They only translate, and go once format 9 is no longer admitted.

CREATE OR REPLACE FUNCTION acta._enqueue(
    queue text, own boolean, payloads text[], names text[], lanes text[], priorities smallint[], run_ats bigint[],
    expiries bigint[], leases bigint[], keys text[], dedup_keys text[], while_live boolean[], budgets integer[],
    retryables boolean[], backoffs text[], traceparents text[], attribute_sets text[], now_ms bigint, stems text[],
    are_free boolean DEFAULT false, is_debounced boolean DEFAULT false, lineage jsonb DEFAULT NULL
) RETURNS TABLE (id text, created boolean, state smallint, payload_differs boolean)
LANGUAGE plpgsql {STABLE_PLANS} AS $$
DECLARE
    jobs constant new_job[] := ARRAY(
        SELECT ROW(j.*)::new_job
        FROM unnest(payloads, names, lanes, priorities, run_ats, expiries, leases, keys, dedup_keys, while_live,
                    budgets, retryables, backoffs, traceparents, attribute_sets::jsonb[]) j);
    space namespaces;
BEGIN
    IF is_debounced THEN
        -- From a call that was in progress during the migration, and has dealt with replacements and links itself.
        space := _open(queue, own => own);
        RETURN QUERY SELECT * FROM unnest(_add_unless_known(space, own, jobs, _survey(space, jobs), stems, now_ms));
    ELSE
        RETURN QUERY SELECT * FROM unnest(_add(queue, own, jobs, stems, now_ms, are_free, lineage));
    END IF;
END $$;

CREATE OR REPLACE FUNCTION acta._take(queue text, robot text, most integer, lease bigint, names text[], admits boolean,
                                      now_ms bigint, receipt text DEFAULT NULL, in_rounds boolean DEFAULT true)
RETURNS TABLE (
    job bigint, place bigint, priority smallint, lane_number bigint, flags smallint, attempts integer,
    max_attempts integer, fence bigint, lost_leases integer, run_at bigint, expires_at bigint, lease_expires_at bigint,
    claimed_at bigint, retention_ms bigint, id text, name text, lane text, key text, dedup_key text, payload text,
    created_at bigint, backoff text, lease_ms bigint, traceparent text, attributes text, detail text, timeout_at bigint)
LANGUAGE plpgsql AS $$
BEGIN
    RETURN QUERY SELECT * FROM acta._claim(queue, ROW(robot, most, lease, names, receipt, admits, in_rounds), now_ms);
END $$;

CREATE OR REPLACE FUNCTION acta._settle(
    queue text, rows bigint[], ids text[], fences bigint[], robots text[], outcomes smallint[], digests bigint[],
    texts text[], times bigint[], randoms bigint[], now_ms bigint, admits boolean
) RETURNS TABLE (fault text, state smallint, run_at bigint, fence bigint, holder text, drew boolean)
LANGUAGE plpgsql AS $$
DECLARE
    wave constant acta.settlement[] := ARRAY(
        SELECT ROW(s.*)::acta.settlement FROM unnest(rows, ids, fences, robots, outcomes, digests, texts, times) s);
BEGIN
    RETURN QUERY SELECT * FROM unnest(acta._end_claims(queue, wave, randoms, now_ms, admits));
END $$;
