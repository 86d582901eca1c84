-- Concurrency and rate limits, as in acta-core's rules::limits. `limits` is that part of the queue's policy.

-- The string, number or boolean at a JSON pointer; empty if there is none (acta-core: pointer).
CREATE OR REPLACE FUNCTION acta._value_at(payload text, pointer text) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    value json;
BEGIN
    IF strpos(payload, '\u') > 0 THEN
        -- The JSON operators fail on NUL and lone surrogates, wherever they are.
        payload := regexp_replace(payload, '(\\\\|\\ud[89ab]..\\ud[c-f]..)|\\u(?:0000|d[89a-f]..)', '\1', 'gi');
    END IF;
    -- A pointer has no control characters, so a tab can separate its parts while they are unescaped.
    value := payload::json #> (string_to_array(replace(replace(replace(pointer, '/', chr(9)), '~1', '/'), '~0', '~'), chr(9)))[2:];
    RETURN coalesce(CASE WHEN json_typeof(value) NOT IN ('object', 'array') THEN left(value #>> '{}', 200) END, '');
END $$;

-- A job's `<limit>:<partition>`; empty if only the overall limit applies, or none.
CREATE OR REPLACE FUNCTION acta._limit_key(limits jsonb, job_name text, payload text) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    own jsonb := jsonb_path_query_first(limits, '$[*] ? (@.job == $name || (!exists(@.job) && exists(@.by)))',
                                        jsonb_build_object('name', job_name));
BEGIN
    RETURN coalesce(own ->> 'name' || ':' || CASE WHEN own ? 'by' THEN acta._value_at(payload, own ->> 'by') ELSE '' END, '');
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

-- The key of the overall limit, if there is one.
CREATE OR REPLACE FUNCTION acta._overall_key(limits jsonb) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT jsonb_path_query_first(limits, '$[*] ? (!exists(@.job) && !exists(@.by))') ->> 'name' || ':'
$$;

-- Returns up to `most` (null: all) of the jobs that were parked under earlier limits to the claim scan. Claims must be locked out.
CREATE OR REPLACE FUNCTION acta._unpark(of_ns integer, most integer, OUT moved integer, OUT has_more boolean)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
BEGIN
    UPDATE standing o SET limit_key = NULL, generation = 0 WHERE o.ctid = ANY (ARRAY(
        SELECT s.ctid FROM standing s WHERE s.ns = of_ns AND {IS_PARKED}
        ORDER BY s.name, s.limit_key LIMIT most FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS moved = ROW_COUNT;
    has_more := (SELECT s.job FROM standing s WHERE s.ns = of_ns AND {IS_PARKED} ORDER BY s.name, s.limit_key LIMIT 1) IS NOT NULL;
    UPDATE namespaces n SET unparking = has_more WHERE n.ns = of_ns AND n.unparking <> has_more;
END $$;

-- Locks the first candidates whose partitions have room, in claim order. The caller has the queue's claim lock.
-- `has_stopped`: it has parked as much as one round may, and there are more candidates to read.
CREATE OR REPLACE FUNCTION acta._pick_within_limits(of_ns integer, limits jsonb, numbers integer[], most integer, now_ms bigint,
                                                    in_rounds boolean, OUT picked tid[], OUT limit_keys text[], OUT has_stopped boolean)
LANGUAGE plpgsql AS $$
DECLARE
    wanted integer := (acta._room(of_ns, limits, acta._overall_key(limits), most, now_ms)).room;
    reach bigint := wanted;
    parked_count bigint := 0;
    bytes_read bigint := 0;
    -- The negated priority and the place of the last candidate read, if there may be more that fit.
    stopped_at bigint[];
    scan record;
BEGIN
    -- Park what does not fit, until the front of the queue does.
    LOOP
        WITH sized AS (
            SELECT c.*, j.*, sum(octet_length(j.payload)) OVER (ORDER BY c.priority DESC, c.place ROWS UNBOUNDED PRECEDING) AS bytes
            FROM acta._candidates(of_ns, numbers, reach, now_ms) c,
                 LATERAL (SELECT o.name, o.payload FROM acta.jobs o WHERE o.job = c.job LIMIT 1) j
        ), partitions AS (
            SELECT acta._limit_key(limits, c.name, c.payload) AS limit_key, array_agg(c.at ORDER BY c.priority DESC, c.place) AS rows,
                   max(c.bytes) AS bytes, max(ARRAY[-c.priority, c.place]) AS last
            FROM sized c WHERE c.bytes - octet_length(c.payload) < {MAX_BYTES} GROUP BY 1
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
               (SELECT count(*) FROM judged) AS seen, (SELECT count(*) FROM parked) AS parked,
               (SELECT coalesce(max(bytes), 0) FROM partitions) AS bytes, (SELECT max(last) FROM partitions) AS last
        INTO scan FROM judged WHERE fits;
        EXIT WHEN (scan.seen < reach AND scan.bytes < {MAX_BYTES}) OR scan.fitting >= wanted;
        parked_count := parked_count + scan.parked;
        bytes_read := bytes_read + scan.bytes;
        IF (in_rounds AND (parked_count >= {MAX_PARKED} OR bytes_read >= {MAX_BYTES})) OR (scan.parked = 0 AND scan.bytes >= {MAX_BYTES}) THEN
            stopped_at := scan.last;
            EXIT;
        END IF;
        reach := CASE WHEN scan.parked = 0 OR NOT in_rounds THEN reach * 2 ELSE least(reach * 2, wanted + {MAX_PARKED} - parked_count) END;
    END LOOP;
    has_stopped := stopped_at IS NOT NULL AND parked_count > 0;
    WITH pool AS (
        SELECT f.*, s.* FROM unnest(scan.rows, scan.keys, scan.rooms) f (at, limit_key, room),
                             LATERAL (SELECT o.priority, o.place FROM acta.standing o WHERE o.ctid = f.at LIMIT 1) s
        UNION ALL
        SELECT p.at, g.limit_key, r.room, p.priority, p.place
        FROM acta._parked_groups(of_ns, numbers) g, acta._room(of_ns, limits, g.limit_key, wanted, now_ms) r,
             acta._parked(of_ns, g.name, g.limit_key, r.room, now_ms) p
        -- A parked job must not overtake a candidate that the scan has not reached.
        WHERE wanted > 0 AND (stopped_at IS NULL OR ARRAY[-p.priority, p.place] <= stopped_at)
    ), ranked AS (
        SELECT *, row_number() OVER (PARTITION BY limit_key ORDER BY priority DESC, place) AS nth FROM pool
    )
    SELECT array_agg(l.ctid), array_agg(c.limit_key) INTO picked, limit_keys
    FROM (SELECT * FROM ranked WHERE nth <= room ORDER BY priority DESC, place LIMIT wanted) c
    CROSS JOIN LATERAL (SELECT s.ctid FROM acta.standing s WHERE s.ctid = c.at AND {IS_CANDIDATE} FOR UPDATE SKIP LOCKED) l;
END $$;

-- Charges the starts of jobs with these limit keys to their rates.
CREATE OR REPLACE FUNCTION acta._charge(of_ns integer, limits jsonb, limit_keys text[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF limits @? '$.**.rate' THEN
        INSERT INTO acta.throttles (ns, limit_key, until_us, interval_us)
        SELECT of_ns, c.limit_key, r.until_us + c.starts * r.interval_us, r.interval_us
        FROM (SELECT k, count(*) FROM unnest(limit_keys) k GROUP BY k
              UNION ALL SELECT acta._overall_key(limits), cardinality(limit_keys)) c (limit_key, starts),
             acta._room(of_ns, limits, c.limit_key, 0, now_ms) r
        WHERE r.interval_us IS NOT NULL
        ON CONFLICT (ns, limit_key) DO UPDATE SET until_us = excluded.until_us, interval_us = excluded.interval_us;
        DELETE FROM acta.throttles t WHERE t.ns = of_ns AND t.until_us <= now_ms * 1000;
    END IF;
END $$;
