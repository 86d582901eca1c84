-- Telling whether a claim is worth making, so that a waiting worker costs almost nothing.

-- One row for each queue, in order (acta-core: Outlook). `names` holds JSON arrays, and `sources` the queue whose
-- failures a failure queue gets. It raises no error, because the claims of many callers share it.
CREATE OR REPLACE FUNCTION acta._outlooks(queues text[], names text[], sources text[], receipts text[], now_ms bigint)
RETURNS TABLE (is_idle boolean, next_in_ms bigint, has_receipt boolean)
LANGUAGE plpgsql STABLE {INDEX_PLANS} AS $$
DECLARE
    is_open constant boolean := (SELECT g.is_open AND {IS_ADMITTED} FROM ledger g);
BEGIN
    now_ms := _now(now_ms);
    RETURN QUERY
    SELECT is_open AND NOT w.is_misspelt
               AND (SELECT true FROM records r
                    WHERE r.kind = 'failure' AND r.key > q.source || ' ' AND r.key < q.source || '!' LIMIT 1) IS NULL
               AND (space.ns IS NULL OR space.path = q.path AND _is_idle(space, w.numbers, now_ms)),
           (SELECT s.due_at - now_ms FROM standing s WHERE s.ns = space.ns AND s.due_at > now_ms
            ORDER BY s.due_at LIMIT 1),
           ((SELECT r.expires_at FROM records r WHERE r.kind = 'claim' AND r.key = q.receipt) > now_ms) IS TRUE
    FROM unnest(queues, names, sources, receipts) WITH ORDINALITY q (path, names, source, receipt, nth)
    LEFT JOIN namespaces space ON lower(space.path) = lower(q.path COLLATE "C")
    CROSS JOIN LATERAL (
        SELECT CASE WHEN q.names IS NOT NULL THEN
                   array_remove(coalesce(array_agg(CASE u.name WHEN '' THEN 0 ELSE n.number END), '{}'), NULL) END,
               bool_or(n.name <> u.name) IS TRUE
        FROM json_array_elements_text(q.names::json) u (name)
        LEFT JOIN LATERAL (SELECT * FROM acta.names o WHERE lower(o.name) = lower(u.name COLLATE "C") LIMIT 1) n ON true
    ) w (numbers, is_misspelt)
    ORDER BY q.nth;
END $$;

-- Whether a claim for these job names would take nothing, and would find nothing to do on its way. A queue whose ready
-- jobs a limit or the gate holds back is not idle: its claims keep its place in the line for a shared limit.
CREATE OR REPLACE FUNCTION acta._is_idle(space acta.namespaces, numbers integer[], now_ms bigint) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF space.policy ? 'limits' THEN
        space := acta._effective(space);
    END IF;
    RETURN NOT space.unparking AND coalesce(
        (SELECT false FROM acta.standing s
         WHERE s.ns = space.ns AND s.due_at BETWEEN space.due_from AND now_ms AND {MAY_RECOVER}
         ORDER BY s.due_at LIMIT 1),
        (SELECT false FROM acta.standing s WHERE s.ns = space.ns AND s.arriving IS NOT NULL
         ORDER BY s.arriving LIMIT 1),
        (SELECT false FROM acta.notices n WHERE n.ns = space.ns ORDER BY n.job LIMIT 1),
        -- A process that runs a suspect must learn how long it gets no other job.
        (SELECT false FROM acta.records r WHERE r.kind = 'gate' AND r.key = space.path AND r.value::jsonb ? 'apart'),
        nullif(space.paused, false),
        (SELECT false FROM acta._candidates(space.ns, numbers, 1, now_ms)),
        (SELECT false FROM acta.standing s WHERE numbers IS NULL AND s.ns = space.ns AND {IS_PARKED}
         ORDER BY s.name LIMIT 1),
        (SELECT false FROM unnest(numbers) n, LATERAL (
             SELECT FROM acta.standing s WHERE s.ns = space.ns AND s.name = n AND {IS_PARKED} LIMIT 1) s LIMIT 1),
        true);
END $$;
