-- Concurrency and rate limits, as in acta-core's rules::limits. `limits` is that part of the queue's policy.

-- A job's `<limit>:<partition>`; empty if only the overall limit applies, or none.
CREATE OR REPLACE FUNCTION acta._limit_key(limits jsonb, job_name text, payload text) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    own jsonb := jsonb_path_query_first(limits, '$[*] ? (@.job == $name || (!exists(@.job) && exists(@.by)))',
                                        jsonb_build_object('name', job_name));
    value json;
BEGIN
    IF strpos(payload, '\u') > 0 THEN
        -- The JSON operators fail on NUL and lone surrogates, wherever they are.
        payload := regexp_replace(payload, '(\\\\|\\ud[89ab]..\\ud[c-f]..)|\\u(?:0000|d[89a-f]..)', '\1', 'gi');
    END IF;
    -- A pointer has no control characters, so a tab can separate its parts while they are unescaped.
    value := payload::json #> (string_to_array(replace(replace(replace(own ->> 'by', '/', chr(9)), '~1', '/'), '~0', '~'), chr(9)))[2:];
    RETURN concat(own ->> 'name' || ':', CASE WHEN json_typeof(value) NOT IN ('object', 'array') THEN left(value #>> '{}', 200) END);
END $$;

-- How many jobs of a partition may start now, up to `most`, and its throttle if it has a rate (GCRA).
CREATE OR REPLACE FUNCTION acta._room(of_ns integer, limits jsonb, of_key text, most integer, now_ms bigint,
                                      OUT room integer, OUT until_us bigint, OUT interval_us bigint)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    own jsonb := jsonb_path_query_first(limits, '$[*] ? (@.name == $name)', jsonb_build_object('name', split_part(of_key, ':', 1)));
    override jsonb := own -> 'partitions' -> substr(of_key, strpos(of_key, ':') + 1);
    slots integer := coalesce(override -> 'concurrency', own -> 'concurrency');
    rate text := coalesce(override ->> 'rate', own ->> 'rate');
    starts bigint;
BEGIN
    IF slots IS NOT NULL AND own ?| '{job,by}' THEN
        slots := slots - (SELECT count(*) FROM acta.standing s WHERE s.ns = of_ns AND {HOLDS_SLOT} AND s.limit_key = of_key);
    ELSIF slots IS NOT NULL THEN
        slots := slots - (SELECT count(*) FROM acta.standing s WHERE s.ns = of_ns AND {HOLDS_SLOT});
    END IF;
    IF rate IS NOT NULL THEN
        interval_us := (acta._span(split_part(rate, '/', 2)) * 1000 - 1) / split_part(rate, '/', 1)::bigint + 1;
        until_us := greatest(now_ms * 1000, (SELECT t.until_us FROM acta.throttles t
                                             WHERE t.ns = of_ns AND t.limit_key = of_key AND t.interval_us = _room.interval_us));
        starts := coalesce(override -> 'burst', own -> 'burst', '1')::integer - (until_us - now_ms * 1000 + interval_us - 1) / interval_us;
    END IF;
    room := greatest(least(most, slots, starts), 0);
END $$;

-- The pairs of job name and limit key that have parked jobs, found by skipping through the index.
CREATE OR REPLACE FUNCTION acta._parked_groups(of_ns integer, numbers integer[]) RETURNS TABLE (name integer, limit_key text)
LANGUAGE sql STABLE AS $$
    WITH RECURSIVE g (name, limit_key) AS (
        SELECT -1, '' COLLATE "C"
        UNION ALL
        SELECT n.* FROM g CROSS JOIN LATERAL (
            SELECT s.name, s.limit_key FROM acta.standing s
            WHERE s.ns = of_ns AND {IS_PARKED} AND (s.name, s.limit_key) > (g.name, g.limit_key) ORDER BY 1, 2 LIMIT 1) n)
    SELECT * FROM g WHERE g.name >= 0 AND (numbers IS NULL OR g.name = ANY (numbers))
$$;

CREATE OR REPLACE FUNCTION acta._parked(of_ns integer, of_name integer, of_key text, most bigint, now_ms bigint)
RETURNS TABLE (at tid, job bigint, priority smallint, place bigint)
LANGUAGE sql STABLE AS $$
    SELECT s.ctid, s.job, s.priority, s.place FROM acta.standing s
    WHERE s.ns = of_ns AND s.name = of_name AND s.limit_key = of_key AND {IS_PARKED} AND NOT {IS_EXPIRED}
    ORDER BY s.priority DESC, s.place LIMIT most
$$;

-- Locks the first candidates whose partitions have room, and charges their rates. The caller has the queue's claim lock.
CREATE OR REPLACE FUNCTION acta._pick_within_limits(of_ns integer, limits jsonb, numbers integer[], most integer, now_ms bigint,
                                                    OUT picked tid[], OUT limit_keys text[])
LANGUAGE plpgsql AS $$
DECLARE
    overall text := jsonb_path_query_first(limits, '$[*] ? (!exists(@.job) && !exists(@.by))') ->> 'name' || ':';
    wanted integer := (acta._room(of_ns, limits, overall, most, now_ms)).room;
    reach bigint := wanted;
    scan record;
BEGIN
    -- Park what does not fit, until the front of the queue does.
    LOOP
        WITH partitions AS (
            SELECT (SELECT acta._limit_key(limits, j.name, j.payload) FROM acta.jobs j WHERE j.job = c.job) AS limit_key,
                   array_agg(c.at ORDER BY c.priority DESC, c.place) AS rows
            FROM acta._candidates(of_ns, numbers, reach, now_ms) c GROUP BY 1
        ), judged AS (
            SELECT c.at, p.limit_key, r.room, c.nth <= r.room AS fits
            FROM partitions p, acta._room(of_ns, limits, p.limit_key, wanted, now_ms) r, unnest(p.rows) WITH ORDINALITY c (at, nth)
        ), parked AS (
            UPDATE acta.standing o SET limit_key = j.limit_key, flags = o.flags & ~{FRESH}
            FROM judged j CROSS JOIN LATERAL (
                SELECT s.ctid AS at FROM acta.standing s WHERE s.ctid = j.at AND NOT j.fits AND {IS_CANDIDATE} FOR UPDATE SKIP LOCKED) l
            WHERE o.ctid = l.at RETURNING 1
        )
        SELECT array_agg(at) AS rows, array_agg(limit_key) AS keys, array_agg(room) AS rooms, count(*) AS fitting,
               (SELECT count(*) FROM judged) AS seen, (SELECT count(*) FROM parked) AS parked
        INTO scan FROM judged WHERE fits;
        EXIT WHEN scan.seen < reach OR scan.fitting >= wanted;
        reach := CASE WHEN scan.parked > 10000 THEN reach ELSE reach * 2 END;
    END LOOP;
    WITH pool AS (
        SELECT f.*, s.* FROM unnest(scan.rows, scan.keys, scan.rooms) f (at, limit_key, room),
                             LATERAL (SELECT o.priority, o.place FROM acta.standing o WHERE o.ctid = f.at LIMIT 1) s
        UNION ALL
        SELECT p.at, g.limit_key, r.room, p.priority, p.place
        FROM acta._parked_groups(of_ns, numbers) g, acta._room(of_ns, limits, g.limit_key, wanted, now_ms) r,
             acta._parked(of_ns, g.name, g.limit_key, r.room, now_ms) p
        WHERE wanted > 0
    ), ranked AS (
        SELECT *, row_number() OVER (PARTITION BY limit_key ORDER BY priority DESC, place) AS nth FROM pool
    )
    SELECT array_agg(l.ctid), array_agg(c.limit_key) INTO picked, limit_keys
    FROM (SELECT * FROM ranked WHERE nth <= room ORDER BY priority DESC, place LIMIT wanted) c
    CROSS JOIN LATERAL (SELECT s.ctid FROM acta.standing s WHERE s.ctid = c.at AND {IS_CANDIDATE} FOR UPDATE SKIP LOCKED) l;
    IF picked IS NOT NULL AND limits @? '$.**.rate' THEN
        INSERT INTO acta.throttles (ns, limit_key, until_us, interval_us)
        SELECT of_ns, c.limit_key, r.until_us + c.starts * r.interval_us, r.interval_us
        FROM (SELECT k, count(*) FROM unnest(limit_keys) k GROUP BY k UNION ALL SELECT overall, cardinality(picked)) c (limit_key, starts),
             acta._room(of_ns, limits, c.limit_key, 0, now_ms) r
        WHERE r.interval_us IS NOT NULL
        ON CONFLICT (ns, limit_key) DO UPDATE SET until_us = excluded.until_us, interval_us = excluded.interval_us;
        DELETE FROM acta.throttles t WHERE t.ns = of_ns AND t.until_us <= now_ms * 1000;
    END IF;
END $$;
