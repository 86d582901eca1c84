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
    pointer := replace(replace(replace(pointer, '/', chr(9)), '~1', '/'), '~0', '~');
    value := payload::json #> (string_to_array(pointer, chr(9)))[2:];
    RETURN coalesce(CASE WHEN json_typeof(value) NOT IN ('object', 'array') THEN left(value #>> '{}', 200) END, '');
END $$;

-- A job's `<limit>:<partition>`; empty if only the overall limit applies, or none.
CREATE OR REPLACE FUNCTION acta._limit_key(limits jsonb, job_name text, payload text) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    own jsonb := jsonb_path_query_first(limits, '$[*] ? (@.job == $name || (!exists(@.job) && exists(@.by)))',
                                        jsonb_build_object('name', job_name));
BEGIN
    RETURN coalesce(own ->> 'name' || ':'
                    || CASE WHEN own ? 'by' THEN acta._value_at(payload, own ->> 'by') ELSE '' END, '');
END $$;

-- The pairs of job name and limit key that have parked jobs, found by skipping through the index.
CREATE OR REPLACE FUNCTION acta._parked_groups(of_ns integer, numbers integer[])
RETURNS TABLE (name integer, limit_key text)
LANGUAGE sql STABLE AS $$
    WITH RECURSIVE g (name, limit_key) AS (
        SELECT -1, '' COLLATE "C"
        UNION ALL
        SELECT n.* FROM g CROSS JOIN LATERAL (
            SELECT s.name, s.limit_key FROM acta.standing s
            WHERE s.ns = of_ns AND {IS_PARKED} AND (s.name, s.limit_key) > (g.name, g.limit_key)
            ORDER BY 1, 2 LIMIT 1) n)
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

-- Returns up to `most` (null: all) of the jobs that were parked under earlier limits to the claim scan. Claims must be
-- locked out.
CREATE OR REPLACE FUNCTION acta._unpark(of_ns integer, most integer, OUT moved integer, OUT has_more boolean)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
BEGIN
    UPDATE standing o SET limit_key = NULL, generation = 0 WHERE o.ctid = ANY (ARRAY(
        SELECT s.ctid FROM standing s WHERE s.ns = of_ns AND {IS_PARKED}
        ORDER BY s.name, s.limit_key LIMIT most FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS moved = ROW_COUNT;
    has_more := (SELECT s.job FROM standing s WHERE s.ns = of_ns AND {IS_PARKED}
                 ORDER BY s.name, s.limit_key LIMIT 1) IS NOT NULL;
    UPDATE namespaces n SET unparking = has_more WHERE n.ns = of_ns AND n.unparking <> has_more;
END $$;

-- Reads the first `reach` candidates, and parks those that their partitions have no room for.
CREATE OR REPLACE FUNCTION acta._park_excess(of_ns integer, limits jsonb, numbers integer[], wanted integer,
                                             reach bigint, now_ms bigint) RETURNS acta.scan
LANGUAGE plpgsql AS $$
DECLARE
    scan acta.scan;
BEGIN
    WITH sized AS (
        SELECT c.*, j.*,
               sum(octet_length(j.payload)) OVER (ORDER BY c.priority DESC, c.place ROWS UNBOUNDED PRECEDING) AS bytes
        FROM acta._candidates(of_ns, numbers, reach, now_ms) c,
             LATERAL (SELECT o.name, o.payload FROM acta.jobs o WHERE o.job = c.job LIMIT 1) j
    ), partitions AS (
        SELECT acta._limit_key(limits, c.name, c.payload) AS limit_key,
               array_agg(c.at ORDER BY c.priority DESC, c.place) AS rows, max(c.bytes) AS bytes,
               max(ARRAY[-c.priority, c.place]) AS last
        FROM sized c WHERE c.bytes - octet_length(c.payload) < {MAX_BYTES} GROUP BY 1
    ), judged AS (
        SELECT c.at, p.limit_key, r.room, c.nth <= r.room AS fits
        FROM partitions p, acta._room(of_ns, limits, p.limit_key, wanted, now_ms) r,
             unnest(p.rows) WITH ORDINALITY c (at, nth)
    ), parked AS (
        UPDATE acta.standing o SET limit_key = j.limit_key, flags = o.flags & ~{FRESH}
        FROM judged j, LATERAL (
            SELECT s.ctid AS at FROM acta.standing s WHERE s.ctid = j.at AND NOT j.fits AND {IS_CANDIDATE}
            FOR UPDATE SKIP LOCKED) l
        WHERE o.ctid = l.at RETURNING 1
    )
    SELECT array_agg(at), array_agg(limit_key), array_agg(room), count(*), (SELECT count(*) FROM judged),
           (SELECT count(*) FROM parked), (SELECT coalesce(max(bytes), 0) FROM partitions),
           (SELECT max(last) FROM partitions)
    INTO scan FROM judged WHERE fits;
    RETURN scan;
END $$;

-- Locks the first candidates whose partitions have room, in claim order. The caller has the queue's claim lock.
CREATE OR REPLACE FUNCTION acta._pick_within_limits(space acta.namespaces, asked acta.request, numbers integer[],
                                                    now_ms bigint) RETURNS acta.picks
LANGUAGE plpgsql AS $$
DECLARE
    limits constant jsonb := space.policy -> 'limits';
    wanted constant integer := (acta._room(space.ns, limits, acta._overall_key(limits), asked.most, now_ms)).room;
    reach bigint := wanted;
    scan acta.scan;
    parked bigint := 0;
    bytes bigint := 0;
    -- The last candidate read, if there may be more that fit.
    stopped_at bigint[];
    picks acta.picks;
BEGIN
    IF wanted = 0 THEN
        RETURN picks;
    END IF;
    -- Park what does not fit, until the front of the queue does.
    LOOP
        scan := acta._park_excess(space.ns, limits, numbers, wanted, reach, now_ms);
        EXIT WHEN (scan.seen < reach AND scan.bytes < {MAX_BYTES}) OR scan.fitting >= wanted;
        parked := parked + scan.parked;
        bytes := bytes + scan.bytes;
        IF (asked.in_rounds AND (parked >= {MAX_PARKED} OR bytes >= {MAX_BYTES}))
           OR (scan.parked = 0 AND scan.bytes >= {MAX_BYTES}) THEN
            stopped_at := scan.last;
            EXIT;
        END IF;
        reach := least(reach * 2,
                       CASE WHEN scan.parked > 0 AND asked.in_rounds THEN wanted + {MAX_PARKED} - parked END);
    END LOOP;
    picks.has_stopped := stopped_at IS NOT NULL AND parked > 0;
    WITH roomy AS (
        -- Each of the first partitions with room has a job to take, so the room of later ones does not matter.
        SELECT k.limit_key, k.names, r.room
        FROM (SELECT g.limit_key, array_agg(g.name) AS names
              FROM acta._parked_groups(space.ns, numbers) g, acta._parked(space.ns, g.name, g.limit_key, 1, now_ms) p
              GROUP BY g.limit_key ORDER BY min(ARRAY[-p.priority, p.place]) OFFSET 0) k,
             acta._room(space.ns, limits, k.limit_key, wanted, now_ms) r
        WHERE r.room > 0 LIMIT wanted
    ), pool AS (
        SELECT f.*, s.* FROM unnest(scan.rows, scan.limit_keys, scan.rooms) f (at, limit_key, room),
                             LATERAL (SELECT o.priority, o.place FROM acta.standing o WHERE o.ctid = f.at LIMIT 1) s
        UNION ALL
        SELECT p.at, g.limit_key, g.room, p.priority, p.place
        FROM roomy g, unnest(g.names) n, acta._parked(space.ns, n, g.limit_key, g.room, now_ms) p
        -- A parked job must not overtake a candidate that the scan has not reached.
        WHERE stopped_at IS NULL OR ARRAY[-p.priority, p.place] <= stopped_at
    ), ranked AS (
        SELECT *, row_number() OVER (PARTITION BY limit_key ORDER BY priority DESC, place) AS nth FROM pool
    )
    SELECT array_agg(l.ctid), array_agg(c.limit_key) INTO picks.rows, picks.limit_keys
    FROM (SELECT * FROM ranked WHERE nth <= room ORDER BY priority DESC, place LIMIT wanted) c,
         LATERAL (SELECT s.ctid FROM acta.standing s WHERE s.ctid = c.at AND {IS_CANDIDATE} FOR UPDATE SKIP LOCKED) l;
    RETURN picks;
END $$;

-- Parks new candidates, so that no claim has to park a large backlog while other jobs wait (acta-core: rules::parking).
CREATE OR REPLACE FUNCTION acta._park_new(space acta.namespaces, own boolean, placed acta.placed[])
RETURNS acta.placed[]
LANGUAGE plpgsql AS $$
DECLARE
    has_sample boolean := ((placed[1]).job - 1) / {SAMPLE_EVERY} < (placed[cardinality(placed)]).job / {SAMPLE_EVERY};
    may_park boolean := own;
    parked record;
BEGIN
    IF space.policy ? 'fairBy' THEN
        FOR i IN 1 .. cardinality(placed) LOOP
            CONTINUE WHEN NOT own OR (placed[i]).state <> {READY};
            placed[i].limit_key := acta._turn_key(space.policy ->> 'fairBy', (placed[i]).priority, (placed[i]).payload);
        END LOOP;
        RETURN placed;
    END IF;
    IF has_sample THEN
        has_sample := NOT EXISTS (SELECT FROM acta._parked_groups(space.ns, NULL) OFFSET {MAX_SAMPLED} - 1);
    END IF;
    -- The newest jobs are the most likely to be still parked.
    IF space.unparking OR NOT has_sample AND (
           SELECT true FROM acta.standing s WHERE s.ns = space.ns AND {IS_PARKED}
           ORDER BY s.name DESC, s.limit_key DESC, s.priority, s.place DESC LIMIT 1) IS NULL THEN
        RETURN placed;
    END IF;
    FOR parked IN
        SELECT g.limit_key, unnest(g.nths) AS nth FROM (
            SELECT p.name_number, acta._limit_key(space.policy -> 'limits', p.name, p.payload) AS limit_key,
                   array_agg(p.ordinality) AS nths, bool_or(p.job % {SAMPLE_EVERY} = 0) AS is_sampled
            FROM unnest(placed) WITH ORDINALITY p WHERE p.state = {READY} AND p.flags & {LANE_PAUSED} = 0
            GROUP BY 1, 2 OFFSET 0) g
        WHERE g.limit_key <> '' AND (g.is_sampled AND has_sample OR (
            SELECT true FROM acta.standing s
            WHERE s.ns = space.ns AND s.name = g.name_number AND s.limit_key = g.limit_key AND {IS_PARKED}
            ORDER BY s.priority, s.place DESC LIMIT 1))
    LOOP
        may_park := may_park OR acta._keep_limits(space);
        EXIT WHEN NOT may_park;
        placed[parked.nth].limit_key := parked.limit_key;
    END LOOP;
    RETURN placed;
END $$;

-- Keeps a queue's partitions as they are in `space` until an application's transaction ends, and returns whether it
-- could. The ledger's own transactions need no such lock, because a change waits for all of them.
CREATE OR REPLACE FUNCTION acta._keep_limits(space acta.namespaces) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF NOT pg_try_advisory_xact_lock_shared({LIMITS_LOCK}, hashtext(space.path)) THEN
        RETURN false;
    END IF;
    RETURN EXISTS (SELECT FROM acta.namespaces n
                   WHERE n.ns = space.ns AND (acta._effective(n)).policy = space.policy AND NOT n.unparking);
END $$;
