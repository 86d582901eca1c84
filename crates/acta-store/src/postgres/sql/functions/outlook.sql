-- Telling whether a claim is worth making, so that a waiting worker costs almost nothing.

-- One row for each queue, in order (acta-core: Outlook). `names` holds JSON arrays, and `sources` the queue whose
-- failures a failure queue gets. It raises no error, because the claims of many callers share it.
CREATE OR REPLACE FUNCTION acta._look_out(queues text[], names text[], sources text[], receipts text[], robots text[],
                                          horizons bigint[], now_ms bigint)
RETURNS TABLE (is_idle boolean, next_in_ms bigint, has_receipt boolean, is_missing boolean, is_suspended boolean)
LANGUAGE plpgsql STABLE {INDEX_PLANS} AS $$
DECLARE
    is_open constant boolean := (SELECT g.is_open AND {IS_ADMITTED} FROM ledger g);
BEGIN
    now_ms := _now(now_ms);
    RETURN QUERY
    SELECT is_open AND NOT w.is_misspelt
               AND (SELECT true FROM records r
                    WHERE r.kind = 'failure' AND r.key > q.source || ' ' AND r.key < q.source || '!' LIMIT 1) IS NULL
               AND (space.ns IS NULL
                    OR space.path = q.path AND _is_idle(space, w.numbers, now_ms, now_ms + q.horizon, g.gate, q.robot)),
           (SELECT s.due_at - now_ms FROM standing s
            WHERE s.ns = space.ns AND s.due_at BETWEEN now_ms + 1 AND coalesce(now_ms + q.horizon, {MAX_TIME})
            ORDER BY s.due_at LIMIT 1),
           ((SELECT r.expires_at FROM records r WHERE r.kind = 'claim' AND r.key = q.receipt) > now_ms) IS TRUE,
           space.ns IS NULL,
           g.gate IS NOT NULL AND _is_suspended(space.ns, g.gate, q.robot, w.numbers, now_ms) IS TRUE
               AND NOT _is_idle(space, w.numbers, now_ms)
    FROM unnest(queues, names, sources, receipts, robots, horizons)
         WITH ORDINALITY q (path, names, source, receipt, robot, horizon, nth)
    LEFT JOIN namespaces space ON lower(space.path) = lower(q.path COLLATE "C")
    LEFT JOIN LATERAL (SELECT _empty_gate() || r.value::jsonb FROM records r
                       WHERE r.kind = 'gate' AND r.key = space.path AND r.expires_at > 0 LIMIT 1) g (gate) ON true
    CROSS JOIN LATERAL (
        SELECT CASE WHEN q.names IS NOT NULL THEN
                   array_remove(coalesce(array_agg(CASE u.name WHEN '' THEN 0 ELSE n.number END), '{}'), NULL) END,
               bool_or(n.name <> u.name) IS TRUE
        FROM json_array_elements_text(q.names::json) u (name)
        LEFT JOIN LATERAL (SELECT * FROM acta.names o WHERE lower(o.name) = lower(u.name COLLATE "C") LIMIT 1) n ON true
    ) w (numbers, is_misspelt)
    ORDER BY q.nth;
END $$;

-- Whether the gate keeps a robot from the jobs of any of these names, or of any at all if `numbers` is null.
CREATE OR REPLACE FUNCTION acta._is_suspended(of_ns integer, gate jsonb, robot text, numbers integer[], now_ms bigint)
RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    allowed constant integer[] := acta._narrowed(gate, robot, numbers, now_ms);
BEGIN
    RETURN acta._is_shut_out(of_ns, gate, robot, now_ms) OR (allowed IS NOT NULL AND (allowed @> numbers) IS NOT TRUE);
END $$;

-- Whether a claim for these job names would take nothing, and would find nothing to do on its way. Ready jobs that the
-- gate or a limit holds back count as nothing only if time alone does not free them by `until`.
CREATE OR REPLACE FUNCTION acta._is_idle(space acta.namespaces, numbers integer[], now_ms bigint,
                                         until bigint DEFAULT NULL, gate jsonb DEFAULT NULL, robot text DEFAULT NULL)
RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    has_work boolean;
    has_candidates boolean;
    has_parked boolean;
BEGIN
    IF space.policy ? 'limits' THEN
        space := acta._effective(space);
    END IF;
    IF gate IS NOT NULL AND until IS NOT NULL THEN
        numbers := CASE WHEN acta._is_shut_out(space.ns, gate, robot, until) THEN '{}'
                        WHEN space.policy ? 'breaker' THEN acta._narrowed(gate, robot, numbers, until) ELSE numbers END;
    END IF;
    SELECT coalesce((SELECT true FROM acta.standing s
                     WHERE s.ns = space.ns AND s.due_at BETWEEN space.due_from AND now_ms AND {MAY_RECOVER}
                     ORDER BY s.due_at LIMIT 1),
                    (SELECT true FROM acta.standing s WHERE s.ns = space.ns AND s.arriving IS NOT NULL
                     ORDER BY s.arriving LIMIT 1),
                    (SELECT true FROM acta.notices n WHERE n.ns = space.ns ORDER BY n.job LIMIT 1), false),
           NOT space.paused AND EXISTS (SELECT FROM acta._candidates(space.ns, numbers, 1, now_ms)),
           -- The first probe saves one for each name.
           NOT space.paused AND (SELECT numbers IS NULL OR (
               SELECT true FROM unnest(numbers) n, LATERAL (
                   SELECT FROM acta.standing s WHERE s.ns = space.ns AND s.name = n AND {IS_PARKED} LIMIT 1) p LIMIT 1)
               FROM acta.standing s WHERE s.ns = space.ns AND {IS_PARKED} ORDER BY s.name LIMIT 1) IS TRUE
    INTO has_work, has_candidates, has_parked;
    -- A process that runs a suspect must learn how long it gets no other job.
    IF has_work OR space.unparking OR gate -> 'apart' <> '{}' THEN
        RETURN false;
    ELSIF has_candidates OR has_parked THEN
        RETURN until IS NOT NULL AND space.policy ? 'limits'
           AND acta._stays_at_limits(space, numbers, has_candidates, now_ms, until);
    END IF;
    RETURN true;
END $$;

-- Whether a queue's limits refuse all of its ready jobs up to `until`, and a claim would change nothing about them.
-- `has_candidates`: some of those jobs are not parked.
CREATE OR REPLACE FUNCTION acta._stays_at_limits(space acta.namespaces, numbers integer[], has_candidates boolean,
                                                 now_ms bigint, until bigint) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
    limits constant jsonb := space.policy -> 'limits';
    overall constant text := acta._overall_key(limits);
    refused text[] := ARRAY[overall];
BEGIN
    -- Only a claim lifts a need or ends a rest.
    IF EXISTS (SELECT FROM acta.throttles t WHERE t.ns = space.ns AND t.until_us > now_ms * 1000
                                              AND t.limit_key LIKE ANY ('{"% need/%","% rest"}')) THEN
        RETURN false;
    ELSIF (acta._room(space.ns, limits, overall, 1, until)).room > 0 THEN
        -- A claim would park jobs, or leave the line for the overall limit. Turns park jobs under other keys.
        IF has_candidates OR space.policy ? 'fairBy'
           OR EXISTS (SELECT FROM acta._places(ARRAY[space.ns], overall, now_ms)) THEN
            RETURN false;
        END IF;
        refused := ARRAY(SELECT DISTINCT g.limit_key FROM acta._parked_groups(space.ns, numbers) g);
        IF EXISTS (SELECT FROM unnest(refused) k WHERE (acta._room(space.ns, limits, k, 1, until)).room > 0) THEN
            RETURN false;
        END IF;
    END IF;
    -- Under a shared limit, a claim takes back the other queues' expired leases, and keeps its own queue in line.
    RETURN NOT {SHARES_LIMITS} OR NOT EXISTS (
        SELECT FROM acta._other_queues(limits) n
        WHERE (SELECT true FROM acta.standing s WHERE s.ns = n.ns AND s.due_at BETWEEN n.due_from AND now_ms
               ORDER BY s.due_at LIMIT 1)
        UNION ALL
        SELECT FROM unnest(refused) k
        WHERE cardinality(acta._sharers(space.ns, acta._quota(limits, k))) > 1
          AND NOT EXISTS (SELECT FROM acta._places(ARRAY[space.ns], k, now_ms + {WAITING_US} / 2000)));
END $$;
