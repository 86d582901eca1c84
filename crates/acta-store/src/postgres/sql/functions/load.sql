-- The use of limits, as in acta-core's rules::load. Its model::meter describes the tags of throttles.

-- The limit of a key, with the numbers of that partition.
CREATE OR REPLACE FUNCTION acta._quota(limits jsonb, of_key text) RETURNS jsonb
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    own constant jsonb := jsonb_path_query_first(limits, '$[*] ? (@.name == $name)',
                                                 jsonb_build_object('name', split_part(of_key, ':', 1)));
BEGIN
    IF own ? 'partitions' THEN
        RETURN own - 'partitions' || coalesce(own -> 'partitions' -> substr(of_key, strpos(of_key, ':') + 1), '{}');
    END IF;
    RETURN own;
END $$;

CREATE OR REPLACE FUNCTION acta._windows(quota jsonb) RETURNS TABLE (units bigint, length_ms bigint)
LANGUAGE sql IMMUTABLE AS $$
    SELECT split_part(w, '/', 1)::bigint, acta._span(split_part(w, '/', 2))
    FROM jsonb_array_elements_text(quota -> 'windows') w
$$;

-- The highest cost that can ever start; null if the quota counts no units.
CREATE OR REPLACE FUNCTION acta._capacity(quota jsonb) RETURNS bigint
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN least(CASE WHEN quota ? 'rate' THEN coalesce(quota -> 'burst', '1')::bigint END,
                 (SELECT min(w.units) FROM acta._windows(quota) w));
END $$;

CREATE OR REPLACE FUNCTION acta._cost(stored_attributes text) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$ SELECT coalesce((acta._attributes(stored_attributes) ->> 'cost')::bigint, 1) $$;

CREATE OR REPLACE FUNCTION acta._tagged(of_key text, tag text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$ SELECT octet_length(of_key)::text || ' ' || of_key || ' ' || tag $$;

-- A partition's unexpired throttles that have a tag.
CREATE OR REPLACE FUNCTION acta._tagged_throttles(spaces integer[], of_key text, now_ms bigint)
RETURNS TABLE (tag text, until_us bigint, units bigint)
LANGUAGE sql STABLE AS $$
    SELECT split_part(t.limit_key, ' ', -1), t.until_us, t.interval_us FROM acta.throttles t
    WHERE t.ns = ANY (spaces) AND t.limit_key BETWEEN acta._tagged(of_key, '') AND acta._tagged(of_key, '~')
      AND t.until_us > now_ms * 1000
$$;

-- A partition's unused units, or null for any number, and its throttle if it has a rate.
CREATE OR REPLACE FUNCTION acta._meter(spaces integer[], quota jsonb, of_key text, now_ms bigint,
                                       OUT units bigint, OUT until_us bigint, OUT interval_us bigint)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    rate constant text := quota ->> 'rate';
BEGIN
    IF rate IS NOT NULL THEN
        interval_us := (acta._span(split_part(rate, '/', 2)) * 1000 - 1) / split_part(rate, '/', 1)::bigint + 1;
        until_us := greatest(now_ms * 1000, (
            SELECT max(t.until_us) FROM acta.throttles t
            WHERE t.ns = ANY (spaces) AND t.limit_key = of_key AND t.interval_us = _meter.interval_us));
        units := coalesce(quota -> 'burst', '1')::integer - (until_us - now_ms * 1000 + interval_us - 1) / interval_us;
    END IF;
    IF quota ? 'windows' THEN
        units := least(units, (
            SELECT min(w.units - (SELECT coalesce(sum(t.units), 0) FROM acta._tagged_throttles(spaces, of_key, now_ms) t
                                  WHERE starts_with(t.tag, w.length_ms || '/')))
            FROM acta._windows(quota) w));
    END IF;
END $$;

-- How many jobs of a partition may start now if each costs one unit, up to `most`, and its throttle if it has a rate.
CREATE OR REPLACE FUNCTION acta._room(of_ns integer, limits jsonb, of_key text, most integer, now_ms bigint,
                                      OUT room integer, OUT until_us bigint, OUT interval_us bigint)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    quota constant jsonb := acta._quota(limits, of_key);
    spaces constant integer[] := acta._sharers(of_ns, quota);
    slots integer := quota -> 'concurrency';
    sharer integer;
    meter record;
BEGIN
    FOREACH sharer IN ARRAY spaces LOOP
        EXIT WHEN slots IS NULL;
        IF quota ?| '{job,by}' THEN
            slots := slots - (SELECT count(*) FROM acta.standing s
                              WHERE s.ns = sharer AND {HOLDS_SLOT} AND s.limit_key = of_key);
        ELSE
            slots := slots - (SELECT count(*) FROM acta.standing s WHERE s.ns = sharer AND {HOLDS_SLOT});
        END IF;
    END LOOP;
    room := greatest(least(most, slots), 0);
    IF quota ? 'rate' OR (room > 0 AND quota ? 'windows') THEN
        meter := acta._meter(spaces, quota, of_key, now_ms);
        room := greatest(least(room, meter.units), 0);
        until_us := meter.until_us;
        interval_us := meter.interval_us;
    END IF;
    IF room > 0 AND quota IS NOT NULL THEN
        PERFORM FROM acta._tagged_throttles(spaces, of_key, now_ms) t
        WHERE t.tag = 'hold' OR starts_with(t.tag, 'need/');
        room := CASE WHEN FOUND THEN 0 ELSE room END;
    END IF;
    IF room > 0 AND quota ? 'rivals' THEN
        room := CASE WHEN acta._gives_way(of_ns, quota -> 'rivals', of_key, now_ms) THEN 0 ELSE room END;
    END IF;
END $$;

CREATE OR REPLACE FUNCTION acta._save_throttle(of_ns integer, stored_key text, until bigint, number bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acta.throttles (ns, limit_key, until_us, interval_us) VALUES (of_ns, stored_key, until, number)
    ON CONFLICT (ns, limit_key) DO UPDATE SET until_us = excluded.until_us, interval_us = excluded.interval_us;
END $$;

-- Lifts the needs that are due, of the jobs that a claim for `names` could take.
CREATE OR REPLACE FUNCTION acta._lift_needs(of_ns integer, limits jsonb, names text[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    need record;
    quota jsonb;
    unused bigint;
BEGIN
    FOR need IN
        SELECT t.limit_key AS stored, t.until_us, t.interval_us AS cost, part[1] AS key, part[2] AS name
        FROM acta.throttles t, regexp_match(t.limit_key, '^[0-9]+ (.*) need/([^ ]*)$') part
        WHERE t.ns = of_ns AND t.limit_key LIKE '% need/%' AND part IS NOT NULL
    LOOP
        quota := acta._quota(limits, need.key);
        CONTINUE WHEN need.name <> ALL (names) OR acta._capacity(quota) IS NULL;
        unused := (acta._meter(acta._sharers(of_ns, quota), quota, need.key, now_ms)).units;
        IF need.until_us <= now_ms * 1000 + {NEED_US} / 2 OR unused >= least(need.cost, acta._capacity(quota)) THEN
            DELETE FROM acta.throttles t WHERE t.ns = of_ns AND t.limit_key = need.stored;
        END IF;
    END LOOP;
END $$;

-- How many of the picked jobs their limits have the units for. If that is none, the partition that is short saves up
-- for the first.
CREATE OR REPLACE FUNCTION acta._affordable(of_ns integer, limits jsonb, picks acta.picks, now_ms bigint)
RETURNS integer
LANGUAGE plpgsql AS $$
DECLARE
    costs constant bigint[] := ARRAY(
        SELECT (SELECT (SELECT acta._cost(j.attributes) FROM acta.jobs j WHERE j.job = s.job)
                FROM acta.standing s WHERE s.ctid = p) FROM unnest(picks.rows) p);
    short record;
BEGIN
    IF 1 = ALL (costs) THEN
        RETURN cardinality(costs);
    END IF;
    WITH charges AS (
        SELECT j.nth, j.cost, k.*, sum(j.cost) OVER (PARTITION BY k.key ORDER BY j.nth) - j.cost AS earlier
        FROM unnest(picks.limit_keys, costs) WITH ORDINALITY j (key, cost, nth),
             unnest(ARRAY[j.key, acta._overall_key(limits)]) WITH ORDINALITY k (key, level)
        WHERE k.key <> ''
    ), partitions AS MATERIALIZED (
        SELECT c.key, m.units, acta._capacity(quota) AS capacity
        FROM (SELECT DISTINCT key FROM charges) c, acta._quota(limits, c.key) quota, acta._sharers(of_ns, quota) spaces,
             acta._meter(spaces, quota, c.key, now_ms) m
    )
    SELECT c.nth, c.cost, p.* INTO short FROM charges c JOIN partitions p USING (key)
    WHERE p.units - c.earlier < least(c.cost, p.capacity) ORDER BY c.nth, c.level LIMIT 1;
    IF short.nth = 1 THEN
        PERFORM acta._save_throttle(of_ns, acta._tagged(short.key, concat('need/', n.name)), now_ms * 1000 + {NEED_US},
                                    short.cost)
        FROM acta.standing s LEFT JOIN acta.names n ON n.number = s.name WHERE s.ctid = picks.rows[1];
    ELSIF short.nth > 1 THEN
        -- The short claim does not mean that the queue is empty.
        PERFORM acta._wake(ARRAY[of_ns]);
    END IF;
    RETURN coalesce(short.nth - 1, cardinality(costs));
END $$;

-- Charges the starts of jobs with these limit keys and costs to their rates and windows.
CREATE OR REPLACE FUNCTION acta._charge(of_ns integer, limits jsonb, limit_keys text[], now_ms bigint,
                                        costs bigint[] DEFAULT NULL) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    charge record;
    quota jsonb;
    spaces integer[];
    owners integer[] := ARRAY[of_ns];
BEGIN
    FOR charge IN
        SELECT k AS key, sum(coalesce(j.cost, 1))::bigint AS units
        FROM unnest(limit_keys, costs) j (key, cost), unnest(ARRAY[j.key, acta._overall_key(limits)]) k GROUP BY k
    LOOP
        quota := acta._quota(limits, charge.key);
        CONTINUE WHEN (quota ?| '{rate,windows}') IS NOT TRUE;
        spaces := acta._sharers(of_ns, quota);
        owners := owners || spaces[1];
        IF quota ? 'rate' THEN
            PERFORM acta._save_throttle(spaces[1], charge.key, m.until_us + charge.units * m.interval_us, m.interval_us)
            FROM acta._meter(spaces, quota, charge.key, now_ms) m;
        END IF;
        CONTINUE WHEN NOT quota ? 'windows';
        INSERT INTO acta.throttles AS t (ns, limit_key, until_us, interval_us)
        SELECT spaces[1], acta._tagged(charge.key, w.length_ms || '/' || now_ms * {SLICES} / w.length_ms),
               (now_ms + w.length_ms) * 1000, charge.units
        FROM acta._windows(quota) w
        ON CONFLICT (ns, limit_key) DO UPDATE
        SET until_us = excluded.until_us, interval_us = t.interval_us + excluded.interval_us;
    END LOOP;
    -- A claim of another queue may be writing those of its own limits.
    DELETE FROM acta.throttles t WHERE t.ctid = ANY (ARRAY(
        SELECT o.ctid FROM acta.throttles o WHERE o.ns = ANY (owners) AND o.until_us <= now_ms * 1000
        FOR UPDATE SKIP LOCKED));
END $$;
