-- Claiming in turns, as in acta-core's rules::turns. A turn key is `~`, three digits for the priority, and the tenant.

CREATE OR REPLACE FUNCTION acta._turn_key(pointer text, priority integer, payload text) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN '~' || lpad((100 - priority)::text, 3, '0') || acta._value_at(payload, pointer);
END $$;

CREATE OR REPLACE FUNCTION acta._turn_key_of(pointer text, priority integer, of_job bigint) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT acta._turn_key(pointer, priority, j.payload) FROM acta.jobs j WHERE j.job = of_job);
END $$;

-- What the records of a claim's positions start with.
CREATE OR REPLACE FUNCTION acta._audience(queue text, names text[]) RETURNS text
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN queue || ' ' || acta._digest(array_to_string(ARRAY(SELECT DISTINCT n COLLATE "C" FROM unnest(names) n ORDER BY 1), ','));
END $$;

-- Parks the new candidates. Returns whether it has stopped after one round, with more to come.
CREATE OR REPLACE FUNCTION acta._park_for_turns(space acta.namespaces, numbers integer[], now_ms bigint, in_rounds boolean) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    has_more boolean;
BEGIN
    LOOP
        WITH sized AS (
            SELECT c.*, j.payload, sum(octet_length(j.payload)) OVER (ROWS UNBOUNDED PRECEDING) AS bytes
            FROM acta._candidates(space.ns, numbers, {MAX_PARKED}, now_ms, skips_taken => true) c,
                 LATERAL (SELECT o.payload FROM acta.jobs o WHERE o.job = c.job LIMIT 1) j
        ), parked AS (
            UPDATE acta.standing o
            SET limit_key = acta._turn_key(space.policy ->> 'fairBy', c.priority, c.payload), flags = o.flags & ~{FRESH}
            FROM sized c CROSS JOIN LATERAL (
                SELECT s.ctid AS at FROM acta.standing s
                WHERE s.ctid = c.at AND c.bytes - octet_length(c.payload) < {MAX_BYTES} AND {IS_CANDIDATE} FOR UPDATE SKIP LOCKED) l
            WHERE o.ctid = l.at AND l.at = c.at RETURNING 1
        )
        SELECT (count(*) = {MAX_PARKED} OR max(bytes) >= {MAX_BYTES}) AND EXISTS (TABLE parked) INTO has_more FROM sized;
        EXIT WHEN in_rounds OR has_more IS NOT TRUE;
    END LOOP;
    RETURN has_more IS TRUE;
END $$;

-- The first `most` turn keys from `low` up to, but without, `high`, found by skipping through the index.
CREATE OR REPLACE FUNCTION acta._tenants(of_ns integer, numbers integer[], low text, high text, most integer) RETURNS text[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN ARRAY(
        SELECT DISTINCT k.key FROM unnest(numbers) n CROSS JOIN LATERAL (
            WITH RECURSIVE t (key, bound) AS (
                SELECT NULL::text COLLATE "C", low COLLATE "C"
                UNION ALL
                SELECT f.limit_key, f.limit_key || chr(1) FROM t CROSS JOIN LATERAL (
                    SELECT s.limit_key FROM acta.standing s
                    WHERE s.ns = of_ns AND s.name = n AND {IS_PARKED} AND s.limit_key >= t.bound AND s.limit_key < high
                    ORDER BY s.limit_key LIMIT 1) f)
            SELECT t.key FROM t OFFSET 1 LIMIT most) k
        ORDER BY 1 LIMIT most);
END $$;

-- The first jobs of some lines, in the order in which `rounds` rounds take them. A line holds a tenant's jobs of one name,
-- from after a position. The lines of a tenant are adjacent.
CREATE OR REPLACE FUNCTION acta._fronts(of_ns integer, weights jsonb, keys text[], numbers integer[], afters bigint[], rounds integer,
                                        most integer, now_ms bigint)
RETURNS TABLE (line bigint, key text, weight integer, at tid, job bigint, place bigint, round bigint)
LANGUAGE sql STABLE AS $$
    SELECT f.line, f.key, f.weight, f.at, f.job, f.place, f.round FROM (
        SELECT l.line, l.key, w.weight, p.*, min(l.line) OVER tenant AS turn,
               CASE WHEN rounds > 1 THEN (row_number() OVER tenant - 1) / w.weight ELSE 0 END AS round
        FROM unnest(keys, numbers, afters) WITH ORDINALITY l (key, name, after, line)
        CROSS JOIN LATERAL (SELECT coalesce((weights -> substr(l.key, 5))::integer, 1) AS weight) w
        CROSS JOIN LATERAL (
            SELECT s.ctid AS at, s.job, s.place FROM acta.standing s
            WHERE s.ns = of_ns AND s.name = l.name AND s.limit_key = l.key AND s.priority = 100 - substr(l.key, 2, 3)::smallint
              AND s.place > l.after AND {IS_PARKED} AND NOT {IS_EXPIRED} AND NOT {IS_TAKEN}
            ORDER BY s.place LIMIT least(w.weight * rounds, most)) p
        WINDOW tenant AS (PARTITION BY l.key COLLATE "C" ORDER BY p.place ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING)) f
    ORDER BY f.round, f.turn, f.place
$$;

-- Locks the candidates whose turn it is and that the limits admit, in the order of their turns. `counts` says how many jobs
-- each one's tenant has then started in its turn. The caller has the queue's claim lock.
CREATE OR REPLACE FUNCTION acta._pick_in_turns(space acta.namespaces, numbers integer[], audience text, most integer, now_ms bigint,
                                               OUT picked tid[], OUT limit_keys text[], OUT turn_keys text[], OUT counts integer[])
LANGUAGE plpgsql AS $$
DECLARE
    limits jsonb := space.policy -> 'limits';
    weights jsonb := space.policy -> 'fairWeights';
    wanted integer := CASE WHEN limits IS NULL THEN most ELSE (acta._room(space.ns, limits, acta._overall_key(limits), most, now_ms)).room END;
    level text COLLATE "C";
    level_end text COLLATE "C" := '~';
    last_key text COLLATE "C";
    last_count integer;
    -- The turn keys that the first round has yet to reach.
    low text;
    high text;
    tenants text[];
    -- The lines being read, and those of them and of earlier ones that may have more. A null position ends a line.
    keys text[];
    names integer[];
    afters bigint[];
    is_read boolean[];
    next_keys text[];
    next_names integer[];
    next_afters bigint[];
    rounds integer;
    front record;
    visited text;
    visited_round bigint;
    started_count integer;
    own_limit text;
BEGIN
    numbers := coalesce(numbers, ARRAY(
        WITH RECURSIVE t (name) AS (
            SELECT -1 UNION ALL
            SELECT (SELECT min(s.name) FROM acta.standing s WHERE s.ns = space.ns AND {IS_PARKED} AND s.name > t.name) FROM t WHERE t.name IS NOT NULL)
        SELECT t.name FROM t WHERE t.name >= 0));
    <<priorities>>
    WHILE wanted > 0 LOOP
        level := left((acta._tenants(space.ns, numbers, level_end, '~~', 1))[1], 4);
        EXIT WHEN level IS NULL;
        level_end := '~' || lpad((substr(level, 2)::integer + 1)::text, 3, '0');
        SELECT r.value::json ->> 0, r.value::json ->> 1 INTO last_key, last_count
        FROM acta.records r WHERE r.kind = 'turn' AND r.key = audience || level AND r.expires_at > now_ms;
        last_key := coalesce(last_key, level);
        low := last_key;
        high := level_end;
        next_keys := NULL;
        next_names := NULL;
        next_afters := NULL;
        WHILE low IS NOT NULL OR next_keys <> '{}' LOOP
            IF low IS NULL THEN
                keys := next_keys;
                names := next_names;
                afters := next_afters;
                next_keys := NULL;
                next_names := NULL;
                next_afters := NULL;
                last_count := 0;
                -- Under limits, it is not known which jobs a round takes.
                rounds := CASE WHEN limits IS NULL THEN (wanted - 1) / cardinality(keys) + 1 ELSE 1 END;
            ELSE
                tenants := acta._tenants(space.ns, numbers, low, high, wanted + 1);
                IF cardinality(tenants) > wanted THEN
                    low := tenants[wanted + 1] || chr(1);
                ELSIF high = level_end THEN
                    low := level;
                    high := last_key;
                ELSE
                    low := NULL;
                END IF;
                CONTINUE WHEN tenants = '{}';
                SELECT array_agg(t.key ORDER BY t.nth, n), array_agg(n ORDER BY t.nth, n), array_agg(0) INTO keys, names, afters
                FROM unnest(tenants) WITH ORDINALITY t (key, nth), unnest(numbers) n;
                rounds := 1;
            END IF;
            is_read := array_fill(false, ARRAY[cardinality(keys)]);
            visited := NULL;
            FOR front IN SELECT * FROM acta._fronts(space.ns, weights, keys, names, afters, rounds, wanted, now_ms) LOOP
                is_read[front.line] := true;
                IF visited IS DISTINCT FROM front.key OR visited_round <> front.round THEN
                    visited := front.key;
                    visited_round := front.round;
                    started_count := CASE WHEN front.key = last_key THEN coalesce(last_count, 0) ELSE 0 END;
                END IF;
                CONTINUE WHEN front.round >= rounds OR started_count >= front.weight OR afters[front.line] IS NULL;
                IF limits IS NOT NULL THEN
                    own_limit := (SELECT acta._limit_key(limits, j.name, j.payload) FROM acta.jobs j WHERE j.job = front.job);
                    IF (acta._room(space.ns, limits, own_limit, most, now_ms)).room <= coalesce(cardinality(array_positions(limit_keys, own_limit)), 0) THEN
                        afters[front.line] := NULL;
                        CONTINUE;
                    END IF;
                    limit_keys := limit_keys || own_limit;
                END IF;
                afters[front.line] := front.place;
                started_count := started_count + 1;
                picked := picked || front.at;
                turn_keys := turn_keys || front.key;
                counts := counts || started_count;
                wanted := wanted - 1;
                EXIT priorities WHEN wanted = 0;
            END LOOP;
            SELECT next_keys || array_agg(l.key), next_names || array_agg(l.name), next_afters || array_agg(l.after)
            INTO next_keys, next_names, next_afters
            FROM unnest(keys, names, afters, is_read) l (key, name, after, has_jobs) WHERE l.has_jobs AND l.after IS NOT NULL;
        END LOOP;
    END LOOP;
    SELECT array_agg(l.ctid), array_agg(p.limit_key) FILTER (WHERE limits IS NOT NULL), array_agg(p.turn_key), array_agg(p.started)
    INTO picked, limit_keys, turn_keys, counts
    FROM unnest(picked, limit_keys, turn_keys, counts) p (at, limit_key, turn_key, started)
    CROSS JOIN LATERAL (SELECT s.ctid FROM acta.standing s WHERE s.ctid = p.at AND {IS_CANDIDATE} FOR UPDATE SKIP LOCKED) l;
END $$;

-- Records where a claim has stopped in each priority. The expiry changes once a day, so that updates stay in their page.
CREATE OR REPLACE FUNCTION acta._save_turns(audience text, turn_keys text[], counts integer[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acta.records (kind, key, value, expires_at)
    SELECT 'turn', audience || left(t.key, 4), '[' || to_json(t.key) || ',' || t.started || ']', (now_ms / 86400000 + 2) * 86400000
    FROM unnest(turn_keys, turn_keys[2:], counts) t (key, next_key, started) WHERE left(t.key, 4) IS DISTINCT FROM left(t.next_key, 4)
    ON CONFLICT (kind, key) DO UPDATE SET value = excluded.value, expires_at = excluded.expires_at;
END $$;
