-- What a shared limit adds to a claim, as in acta-core's model::sharing and rules::sharing.

-- Replaces the references among a queue's limits by their limits.
CREATE OR REPLACE FUNCTION acta._resolve_limits(queue text, limits jsonb) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        SELECT jsonb_agg(coalesce(jsonb_set(o.owned, '{sharedWith}', (o.owned -> 'sharedWith') - queue || o.path),
                                  l.stored - 'owner') ORDER BY l.nth)
        FROM jsonb_array_elements(limits) WITH ORDINALITY l (stored, nth) LEFT JOIN LATERAL (
            SELECT to_jsonb(n.path) AS path,
                   jsonb_path_query_first(n.policy, '$.limits[*] ? (@.name == $name)', l.stored) AS owned
            FROM acta.namespaces n WHERE n.path = l.stored ->> 'owner' COLLATE "C" LIMIT 1) o ON true);
END $$;

-- The queues whose jobs count against a quota. The first is its owner.
CREATE OR REPLACE FUNCTION acta._sharers(of_ns integer, quota jsonb) RETURNS integer[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF quota ? 'sharedWith' THEN
        RETURN ARRAY(
            SELECT q.ns FROM (
                SELECT n.ns, n.path FROM acta.namespaces n WHERE n.ns = of_ns
                UNION ALL
                SELECT n.ns, n.path FROM acta.namespaces n
                WHERE n.path = ANY (ARRAY(SELECT jsonb_array_elements_text(quota -> 'sharedWith')))
                  AND n.policy -> 'limits' @> jsonb_build_array(jsonb_build_object('name', quota -> 'name'))) q
            ORDER BY q.path);
    END IF;
    RETURN ARRAY[of_ns];
END $$;

-- The other queues that one of these limits lists.
CREATE OR REPLACE FUNCTION acta._other_queues(limits jsonb) RETURNS SETOF acta.namespaces
LANGUAGE sql STABLE AS $$
    SELECT * FROM acta.namespaces n
    WHERE n.path = ANY (ARRAY(SELECT p #>> '{}' FROM jsonb_path_query(limits, '$[*].sharedWith[*]') p))
$$;

-- Waits for the claims of the other queues that share one of these limits.
CREATE OR REPLACE FUNCTION acta._lock_shared_limits(limits jsonb) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_advisory_xact_lock({SHARED_LIMIT_LOCK}, s.number)
    FROM (SELECT hashtext(l ->> 'name') AS number FROM jsonb_array_elements(limits) l
          WHERE l ? 'sharedWith' ORDER BY 1) s;
END $$;

-- Takes back the slots of expired leases in the other queues, which may be paused or have no worker.
CREATE OR REPLACE FUNCTION acta._recover_sharers(limits jsonb, now_ms bigint, contact bigint[] DEFAULT NULL)
RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    other acta.namespaces;
BEGIN
    FOR other IN
        SELECT * FROM acta._other_queues(limits) n
        WHERE (SELECT true FROM acta.standing s WHERE s.ns = n.ns AND s.due_at BETWEEN n.due_from AND now_ms
               ORDER BY s.due_at LIMIT 1)
        ORDER BY n.ns
    LOOP
        IF acta._recover(acta._effective(other), other.due_from, now_ms, contact) <> '{}' THEN
            PERFORM acta._wake(ARRAY[other.ns]);
        END IF;
    END LOOP;
END $$;

-- Gives each shared limit the member `rivals`: the queues that `claimer` gives way to, because it does not serve them.
CREATE OR REPLACE FUNCTION acta._with_rivals(of_ns integer, limits jsonb, claimer text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (
        SELECT jsonb_agg(l.quota || jsonb_strip_nulls(jsonb_build_object('rivals', (
            SELECT jsonb_agg(o.ns) FROM unnest(acta._sharers(of_ns, l.quota)) o (ns)
            WHERE o.ns <> of_ns
              AND NOT EXISTS (SELECT FROM acta.workers w WHERE w.ns = o.ns AND w.robot = claimer OFFSET 0))))
            ORDER BY l.nth)
        FROM jsonb_array_elements(limits) WITH ORDINALITY l (quota, nth));
END $$;

-- The places that these queues have in the line for a partition.
CREATE OR REPLACE FUNCTION acta._places(spaces integer[], of_key text, now_ms bigint) RETURNS SETOF acta.throttles
LANGUAGE sql STABLE AS $$
    SELECT * FROM acta.throttles t
    WHERE t.ns = ANY (spaces) AND t.limit_key = acta._tagged(of_key, 'turn') AND t.until_us > now_ms * 1000
$$;

CREATE OR REPLACE FUNCTION acta._key_of_place(stored_key text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$ SELECT substring(stored_key FROM '^[0-9]+ (.*) turn$') $$;

-- Whether one of a quota's rivals is ahead in the line for a partition.
CREATE OR REPLACE FUNCTION acta._gives_way(of_ns integer, rivals jsonb, of_key text, now_ms bigint) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM acta._places(ARRAY(SELECT jsonb_array_elements(rivals)::integer), of_key, now_ms) rival
        WHERE rival.interval_us / 1000 <= now_ms
          AND rival.interval_us < ALL (SELECT own.interval_us FROM acta._places(ARRAY[of_ns], of_key, now_ms) own));
END $$;

CREATE OR REPLACE FUNCTION acta._rest(of_ns integer, of_key text, end_of_offer_us bigint, taken_us bigint) RETURNS void
LANGUAGE sql AS $$
    SELECT acta._save_throttle(of_ns, acta._tagged(of_key, 'rest'),
                               taken_us + (taken_us - (end_of_offer_us - {OFFER_US})) * {REST_FACTOR}, end_of_offer_us)
$$;

-- Whether a place ends with an offer.
CREATE OR REPLACE FUNCTION acta._is_offered(of_ns integer, of_key text, end_of_place_us bigint) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT EXISTS (SELECT FROM acta.throttles t
                   WHERE t.ns = of_ns AND t.limit_key = acta._tagged(of_key, 'rest')
                     AND t.interval_us = end_of_place_us)
$$;

CREATE OR REPLACE FUNCTION acta._leave_lines(of_ns integer, keys text[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    place record;
BEGIN
    FOR place IN
        DELETE FROM acta.throttles t
        WHERE t.ns = of_ns AND t.limit_key = ANY (ARRAY(SELECT acta._tagged(k, 'turn') FROM unnest(keys) k))
        RETURNING acta._key_of_place(t.limit_key) AS key, t.until_us
    LOOP
        CONTINUE WHEN place.until_us <= now_ms * 1000 OR NOT acta._is_offered(of_ns, place.key, place.until_us);
        PERFORM acta._rest(of_ns, place.key, place.until_us, now_ms * 1000);
    END LOOP;
END $$;

-- After an empty claim, puts its queue in line for the shared partitions that have refused its jobs.
CREATE OR REPLACE FUNCTION acta._get_in_line(of_ns integer, limits jsonb, numbers integer[], now_ms bigint)
RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    overall constant text := acta._overall_key(limits);
    refused text[];
BEGIN
    IF (acta._room(of_ns, limits, overall, 1, now_ms)).room > 0 THEN
        refused := ARRAY(
            SELECT DISTINCT CASE WHEN g.limit_key NOT LIKE '~%' THEN g.limit_key ELSE (
                SELECT acta._limit_key(limits, j.name, j.payload) FROM acta.jobs j WHERE j.job = p.job) END
            FROM acta._parked_groups(of_ns, numbers) g, acta._parked(of_ns, g.name, g.limit_key, 1, now_ms) p);
        PERFORM acta._leave_lines(of_ns, ARRAY[overall], now_ms) WHERE refused <> '{}';
    ELSIF EXISTS (SELECT FROM acta._candidates(of_ns, numbers, 1, now_ms))
          OR EXISTS (SELECT FROM acta._parked_groups(of_ns, numbers)) THEN
        refused := ARRAY[overall];
    END IF;
    -- A new worker ends its queue's rest, and the place that counts from then.
    WITH ended AS (
        SELECT k.key FROM unnest(refused) k (key), acta.throttles t
        WHERE t.ns = of_ns AND t.limit_key = acta._tagged(k.key, 'rest') AND t.until_us > now_ms * 1000
          AND EXISTS (SELECT FROM acta.workers w
                      WHERE w.ns = of_ns AND w.started_at * 1000 > t.interval_us - {OFFER_US})
    )
    DELETE FROM acta.throttles t WHERE t.ns = of_ns AND t.limit_key = ANY (ARRAY(
        SELECT acta._tagged(e.key, tag) FROM ended e, unnest('{rest,turn}'::text[]) tag));
    PERFORM acta._save_throttle(of_ns, acta._tagged(k.key, 'turn'), now_ms * 1000 + {WAITING_US}, coalesce(
        own.interval_us,
        greatest(now_ms * 1000,
                 (SELECT t.until_us FROM acta.throttles t
                  WHERE t.ns = of_ns AND t.limit_key = acta._tagged(k.key, 'rest')),
                 (SELECT max(p.interval_us) + 1 FROM acta._places(spaces, k.key, now_ms) p
                  WHERE p.interval_us / 1000 <= now_ms))))
    FROM unnest(refused) k (key) CROSS JOIN acta._sharers(of_ns, acta._quota(limits, k.key)) spaces
         LEFT JOIN LATERAL acta._places(ARRAY[of_ns], k.key, now_ms) own ON true
    WHERE cardinality(spaces) > 1 AND coalesce(own.until_us, 0) <= now_ms * 1000 + {WAITING_US} / 2;
END $$;

-- Wakes the other queues that wait for a partition with room. Those that do not come lose their places.
CREATE OR REPLACE FUNCTION acta._offer_turns(of_ns integer, limits jsonb, now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    until constant bigint := now_ms * 1000 + {OFFER_US};
    place record;
BEGIN
    FOR place IN
        SELECT t.*, acta._key_of_place(t.limit_key) AS key FROM acta.throttles t
        WHERE t.ns = ANY (ARRAY(SELECT n.ns FROM acta._other_queues(limits) n))
          AND t.limit_key LIKE '% turn' AND t.until_us > now_ms * 1000 AND t.interval_us / 1000 <= now_ms
    LOOP
        CONTINUE WHEN acta._is_offered(place.ns, place.key, place.until_us)
                   OR place.ns <> ALL (acta._sharers(of_ns, acta._quota(limits, place.key)))
                   OR (acta._room(of_ns, limits, place.key, 1, now_ms)).room = 0;
        PERFORM acta._save_throttle(place.ns, place.limit_key, until, place.interval_us),
                acta._rest(place.ns, place.key, until, until), acta._wake(ARRAY[place.ns]);
    END LOOP;
END $$;
