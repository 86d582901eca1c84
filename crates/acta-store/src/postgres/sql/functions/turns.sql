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
    names := ARRAY(SELECT DISTINCT n COLLATE "C" FROM unnest(names) n ORDER BY 1);
    RETURN queue || ' ' || acta._digest(array_to_string(names, ','));
END $$;

-- Parks the new candidates. Returns whether it has stopped after one round, with more to come.
CREATE OR REPLACE FUNCTION acta._park_for_turns(space acta.namespaces, numbers integer[], now_ms bigint,
                                                in_rounds boolean) RETURNS boolean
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
            SET limit_key = acta._turn_key(space.policy ->> 'fairBy', c.priority, c.payload),
                flags = o.flags & ~{FRESH}
            FROM sized c CROSS JOIN LATERAL (
                SELECT s.ctid AS at FROM acta.standing s
                WHERE s.ctid = c.at AND c.bytes - octet_length(c.payload) < {MAX_BYTES} AND {IS_CANDIDATE}
                FOR UPDATE SKIP LOCKED) l
            WHERE o.ctid = l.at AND l.at = c.at RETURNING 1
        )
        SELECT (count(*) = {MAX_PARKED} OR max(bytes) >= {MAX_BYTES}) AND EXISTS (TABLE parked)
        INTO has_more FROM sized;
        EXIT WHEN in_rounds OR has_more IS NOT TRUE;
    END LOOP;
    RETURN has_more IS TRUE;
END $$;

-- The first `most` turn keys from `low` up to, but without, `high`, found by skipping through the index.
CREATE OR REPLACE FUNCTION acta._tenants(of_ns integer, numbers integer[], low text, high text, most integer)
RETURNS text[]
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

-- The first jobs of some lines, in the order in which `rounds` rounds take them. The lines of a tenant are adjacent.
CREATE OR REPLACE FUNCTION acta._fronts(of_ns integer, weights jsonb, lines acta.line[], rounds integer, most integer,
                                        now_ms bigint)
RETURNS TABLE (line bigint, key text, weight integer, at tid, job bigint, place bigint, round bigint)
LANGUAGE sql STABLE AS $$
    SELECT f.line, f.key, f.weight, f.at, f.job, f.place, f.round FROM (
        SELECT l.line, l.key, w.weight, p.*, min(l.line) OVER tenant AS turn,
               CASE WHEN rounds > 1 THEN (row_number() OVER tenant - 1) / w.weight ELSE 0 END AS round
        FROM unnest(lines) WITH ORDINALITY l (key, name, after, line)
        CROSS JOIN LATERAL (SELECT coalesce((weights -> substr(l.key, 5))::integer, 1) AS weight) w
        CROSS JOIN LATERAL (
            SELECT s.ctid AS at, s.job, s.place FROM acta.standing s
            WHERE s.ns = of_ns AND s.name = l.name AND s.limit_key = l.key
              AND s.priority = 100 - substr(l.key, 2, 3)::smallint AND s.place > l.after
              AND {IS_PARKED} AND NOT {IS_EXPIRED} AND NOT {IS_TAKEN}
            ORDER BY s.place LIMIT least(w.weight * rounds, most)) p
        WINDOW tenant AS (PARTITION BY l.key COLLATE "C" ORDER BY p.place
                          ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING)) f
    ORDER BY f.round, f.turn, f.place
$$;

-- Takes up to `wanted` jobs in some rounds over `lines`, and returns the lines that may have more. `unfinished` is the
-- turn that an earlier claim has begun, and `limit_keys` are those of the jobs that this one has taken so far.
CREATE OR REPLACE FUNCTION acta._run_rounds(space acta.namespaces, INOUT lines acta.line[], rounds integer,
                                            unfinished acta.turn, INOUT limit_keys text[], wanted integer,
                                            now_ms bigint, OUT turns acta.turn[])
LANGUAGE plpgsql AS $$
DECLARE
    limits constant jsonb := space.policy -> 'limits';
    has_jobs boolean[] := array_fill(false, ARRAY[cardinality(lines)]);
    is_full boolean[] := has_jobs;
    afters bigint[] := ARRAY(SELECT l.after FROM unnest(lines) l);
    front record;
    turn acta.turn;
    round bigint;
BEGIN
    turns := '{}';
    FOR front IN SELECT * FROM acta._fronts(space.ns, space.policy -> 'fairWeights', lines, rounds, wanted, now_ms) LOOP
        has_jobs[front.line] := true;
        IF turn.key IS DISTINCT FROM front.key OR round <> front.round THEN
            turn.key := front.key;
            turn.started := coalesce(CASE WHEN front.key = unfinished.key THEN unfinished.started END, 0);
            round := front.round;
        END IF;
        CONTINUE WHEN front.round >= rounds OR turn.started >= front.weight OR is_full[front.line];
        IF limits IS NOT NULL THEN
            turn.limit_key := (SELECT acta._limit_key(limits, j.name, j.payload) FROM acta.jobs j
                               WHERE j.job = front.job);
            is_full[front.line] := (acta._room(space.ns, limits, turn.limit_key, 2147483647, now_ms)).room
                                   <= coalesce(cardinality(array_positions(limit_keys, turn.limit_key)), 0);
            CONTINUE WHEN is_full[front.line];
            limit_keys := limit_keys || turn.limit_key;
        END IF;
        afters[front.line] := front.place;
        turn.at := front.at;
        turn.started := turn.started + 1;
        turns := turns || turn;
        EXIT WHEN cardinality(turns) = wanted;
    END LOOP;
    lines := ARRAY(SELECT ROW(l.key, l.name, afters[l.ordinality])::acta.line FROM unnest(lines) WITH ORDINALITY l
                   WHERE has_jobs[l.ordinality] AND NOT is_full[l.ordinality]);
END $$;

-- Takes up to `wanted` jobs of one priority, whose turn keys start with `level`, from after the turn `last`.
CREATE OR REPLACE FUNCTION acta._turns_of_level(space acta.namespaces, numbers integer[], level text, last acta.turn,
                                                INOUT limit_keys text[], wanted integer, now_ms bigint,
                                                OUT turns acta.turn[])
LANGUAGE plpgsql AS $$
DECLARE
    -- The turn keys that the first round has yet to reach. It wraps around at the end of the level.
    low text := coalesce(last.key, level);
    high text := acta._next_level(level);
    tenants text[];
    lines acta.line[];
    later_lines acta.line[] := '{}';
    rounds integer := 1;
    taken record;
BEGIN
    turns := '{}';
    WHILE wanted > 0 AND (low IS NOT NULL OR later_lines <> '{}') LOOP
        IF low IS NULL THEN
            lines := later_lines;
            later_lines := '{}';
            last := NULL;
            -- Under limits, it is not known which jobs a round takes.
            rounds := CASE WHEN space.policy ? 'limits' THEN 1 ELSE (wanted - 1) / cardinality(lines) + 1 END;
        ELSE
            tenants := acta._tenants(space.ns, numbers, low, high, wanted + 1);
            IF cardinality(tenants) > wanted THEN
                low := tenants[wanted + 1] || chr(1);
            ELSIF high = acta._next_level(level) THEN
                low := level;
                high := coalesce(last.key, level);
            ELSE
                low := NULL;
            END IF;
            CONTINUE WHEN tenants = '{}';
            lines := ARRAY(SELECT ROW(t.key, n, 0)::acta.line
                           FROM unnest(tenants) WITH ORDINALITY t (key, nth), unnest(numbers) n ORDER BY t.nth, n);
        END IF;
        taken := acta._run_rounds(space, lines, rounds, last, limit_keys, wanted, now_ms);
        later_lines := later_lines || taken.lines;
        limit_keys := taken.limit_keys;
        turns := turns || taken.turns;
        wanted := wanted - cardinality(taken.turns);
    END LOOP;
END $$;

-- What the turn keys of the next lower priority start with.
CREATE OR REPLACE FUNCTION acta._next_level(level text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$ SELECT '~' || lpad((substr(level, 2)::integer + 1)::text, 3, '0') $$;

-- Locks the candidates whose turn it is and that the limits admit, in the order of their turns. The caller has the
-- queue's claim lock.
CREATE OR REPLACE FUNCTION acta._pick_in_turns(space acta.namespaces, asked acta.request, numbers integer[],
                                               now_ms bigint) RETURNS acta.picks
LANGUAGE plpgsql AS $$
DECLARE
    limits constant jsonb := space.policy -> 'limits';
    audience constant text := acta._audience(space.path, asked.names);
    wanted integer := asked.most;
    level text := '~';
    last acta.turn;
    taken record;
    picks acta.picks;
BEGIN
    picks.has_stopped := acta._park_for_turns(space, numbers, now_ms, asked.in_rounds);
    IF picks.has_stopped THEN
        RETURN picks;
    ELSIF limits IS NOT NULL THEN
        wanted := (acta._room(space.ns, limits, acta._overall_key(limits), wanted, now_ms)).room;
    END IF;
    numbers := coalesce(numbers, ARRAY(
        WITH RECURSIVE t (name) AS (
            SELECT -1 UNION ALL
            SELECT (SELECT min(s.name) FROM acta.standing s WHERE s.ns = space.ns AND {IS_PARKED} AND s.name > t.name)
            FROM t WHERE t.name IS NOT NULL)
        SELECT t.name FROM t WHERE t.name >= 0));
    WHILE wanted > 0 LOOP
        level := left((acta._tenants(space.ns, numbers, level, '~~', 1))[1], 4);
        EXIT WHEN level IS NULL;
        SELECT r.value::json ->> 0, r.value::json ->> 1 INTO last.key, last.started
        FROM acta.records r WHERE r.kind = 'turn' AND r.key = audience || level AND r.expires_at > now_ms;
        taken := acta._turns_of_level(space, numbers, level, last, picks.limit_keys, wanted, now_ms);
        picks.limit_keys := taken.limit_keys;
        picks.turns := picks.turns || taken.turns;
        wanted := wanted - cardinality(taken.turns);
        level := acta._next_level(level);
    END LOOP;
    SELECT array_agg(t.at), array_agg(t.limit_key), array_agg(t) INTO picks.rows, picks.limit_keys, picks.turns
    FROM unnest(picks.turns) t,
         LATERAL (SELECT FROM acta.standing s WHERE s.ctid = t.at AND {IS_CANDIDATE} FOR UPDATE SKIP LOCKED) l;
    RETURN picks;
END $$;

-- Records where a claim has stopped in each priority. The expiry changes once a day, so that updates stay in one page.
CREATE OR REPLACE FUNCTION acta._save_turns(audience text, turns acta.turn[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acta.records (kind, key, value, expires_at)
    SELECT 'turn', audience || left(t.key, 4), '[' || to_json(t.key) || ',' || t.started || ']',
           (now_ms / 86400000 + 2) * 86400000
    FROM unnest(turns) WITH ORDINALITY t WHERE left(t.key, 4) IS DISTINCT FROM left((turns[t.ordinality + 1]).key, 4)
    ON CONFLICT (kind, key) DO UPDATE SET value = excluded.value, expires_at = excluded.expires_at;
END $$;
