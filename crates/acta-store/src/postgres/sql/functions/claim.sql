-- Claiming.

-- Other transactions that had not ended at the calling statement's snapshot. A row with one of these as its `xmax` is taken,
-- unless that is a multixact id that happens to be equal; the row is then passed over until that transaction ends.
--
-- The snapshot does not list the newest ids. Only those older than the current transaction count, since a later one may belong to
-- its own savepoints. Others' savepoints can make them many, and a subset is enough, because claims also use SKIP LOCKED.
CREATE OR REPLACE FUNCTION acta._rivals() RETURNS xid[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    snapshot pg_snapshot := pg_current_snapshot();
    unlisted xid8 := pg_snapshot_xmax(snapshot);
BEGIN
    RETURN ARRAY(SELECT pg_snapshot_xip(snapshot)::xid
                 UNION ALL
                 SELECT (unlisted::text::bigint + generate_series(0, least(age(unlisted::xid), 100) - 1))::text::xid8::xid);
END $$;

-- The first `most` candidates in claim order, of the job names in `numbers` or of all. Parked jobs are left out, and with
-- `skips_taken` those that other transactions are known to have locked.
--
-- Fresh jobs are read from their watermark on, past the dead index entries that an old snapshot keeps. Jobs that
-- became ready later may be below it. They have an index of their own, which is read by generation.
CREATE OR REPLACE FUNCTION acta._candidates(of_ns integer, numbers integer[], most bigint, now_ms bigint, skips_taken boolean DEFAULT false)
RETURNS TABLE (at tid, job bigint, priority smallint, place bigint)
LANGUAGE sql STABLE AS $$
    WITH RECURSIVE promoted_names (generation, name) AS (
        SELECT g, n FROM acta._generations(of_ns) g, unnest(coalesce(numbers, '{-1}')) n
        UNION ALL
        SELECT p.generation,
               (SELECT min(s.name) FROM acta.standing s WHERE s.ns = of_ns AND s.generation = p.generation AND {IS_PROMOTED} AND s.name > p.name)
        FROM promoted_names p WHERE numbers IS NULL AND p.name IS NOT NULL)
    SELECT c.* FROM acta.lines l CROSS JOIN LATERAL (
        SELECT s.ctid, s.job, s.priority, s.place FROM acta.standing s
        WHERE s.ns = of_ns AND s.name = l.name AND s.priority = l.priority AND s.place >= l.floor AND {IS_FRESH} AND NOT {IS_EXPIRED}
          AND NOT (skips_taken AND {IS_TAKEN})
        ORDER BY s.place LIMIT most) c
    WHERE l.ns = of_ns AND (numbers IS NULL OR l.name = ANY (numbers))
    UNION ALL
    SELECT c.* FROM promoted_names p CROSS JOIN LATERAL (
        SELECT s.ctid, s.job, s.priority, s.place FROM acta.standing s
        WHERE s.ns = of_ns AND s.generation = p.generation AND s.name = p.name AND {IS_PROMOTED} AND NOT {IS_EXPIRED}
          AND NOT (skips_taken AND {IS_TAKEN})
        ORDER BY s.priority DESC, s.place LIMIT most) c
    ORDER BY 3 DESC, 4 LIMIT most
$$;

-- The numbers of definitions; those that the ledger has never heard of can have no job.
CREATE OR REPLACE FUNCTION acta._numbers(names text[]) RETURNS integer[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    fault record;
    numbers integer[];
BEGIN
    IF names IS NULL THEN
        RETURN NULL;
    END IF;
    numbers := ARRAY(SELECT n.number FROM acta.names n WHERE n.name = ANY (names));
    IF cardinality(numbers) < cardinality(names) THEN
        SELECT i.name AS given, n.name AS existing INTO fault
        FROM unnest(names) WITH ORDINALITY i (name, nth)
        JOIN acta.names n ON lower(n.name) = lower(i.name COLLATE "C") AND n.name <> i.name
        ORDER BY i.nth LIMIT 1;
        IF FOUND THEN
            PERFORM acta._refuse('case', format('name %I differs from the existing %I only by case', fault.given,
                                                fault.existing), 'name', fault.given, fault.existing);
        END IF;
    END IF;
    RETURN numbers;
END $$;

-- Claims up to `most` jobs, as far as the byte budget allows, and returns them in no particular order.
--
-- A claim that took nothing because it spent its transaction on jobs in its way is cut short. It returns one row with only
-- `claimed_at`, and a repeat continues from there (acta-core: Rules::is_cut_short). Without `in_rounds`, it gets past them all.
--
-- With `admits`, pending lane members are attached first. That waits for lanes, so the transaction must hold no row yet.
-- With `receipt`, the claim is recorded under that key, and takes nothing if it has been recorded before.
CREATE OR REPLACE FUNCTION acta._take(queue text, robot text, most integer, lease bigint, names text[], admits boolean, now_ms bigint,
                                      receipt text DEFAULT NULL, in_rounds boolean DEFAULT true)
RETURNS TABLE (
    job bigint, place bigint, priority smallint, lane_number bigint, flags smallint, attempts integer, max_attempts integer,
    fence bigint, lost_leases integer, run_at bigint, expires_at bigint, lease_expires_at bigint, claimed_at bigint,
    retention_ms bigint, id text, name text, lane text, key text, dedup_key text, payload text, created_at bigint,
    backoff text, lease_ms bigint, traceparent text, attributes text, detail text, timeout_at bigint)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
#variable_conflict use_column
DECLARE
    space namespaces := _open(queue, required => false);
    default_lease bigint := _lease_of(queue);
    default_timeout bigint;
    -- Concurrent claims may lock some of the first candidates, so read more than are wanted.
    reach bigint := most + most / 4 + 8;
    numbers integer[];
    picked tid[];
    limit_keys text[];
    turn_keys text[];
    turn_counts integer[];
    seen bigint;
    claimed bigint[];
    gate jsonb;
    has_gate boolean;
    has_due boolean;
    has_notices boolean;
    has_many_expired boolean;
    unparked integer;
    taken integer;
    is_cut_short boolean := false;
BEGIN
    IF space.ns IS NULL THEN
        RETURN;
    END IF;
    numbers := _numbers(names);
    IF admits AND _arrivals(space.ns) IS NOT NULL THEN
        is_cut_short := _admit(space.ns, now_ms);
        -- The queue may have been paused during the wait.
        space := _open(queue);
    END IF;
    IF space.policy ?| '{limits,fairBy}' OR space.unparking THEN
        PERFORM pg_advisory_xact_lock({CLAIM_LOCK}, space.ns);
        space := _open(queue);
    END IF;
    IF receipt IS NOT NULL AND _has_receipt(receipt, now_ms) THEN
        RETURN;
    END IF;
    now_ms := _now(now_ms);
    SELECT EXISTS (SELECT FROM standing s WHERE s.ns = space.ns AND s.due_at BETWEEN space.due_from AND now_ms),
           EXISTS (SELECT FROM notices n WHERE n.ns = space.ns),
           EXISTS (SELECT FROM records r WHERE r.kind = 'gate' AND r.key = space.path)
    INTO has_due, has_notices, has_gate;
    IF has_due THEN
        IF cardinality(_recover(space, space.due_from, now_ms)) = {MAX_DUE} AND in_rounds THEN
            -- Expired jobs stay in the claim indexes until they are ended.
            SELECT count(*) FILTER (WHERE {IS_EXPIRED}) > {MAX_SKIPPED} INTO has_many_expired
            FROM (SELECT o.fence, o.expires_at FROM standing o WHERE o.ns = space.ns AND o.due_at BETWEEN space.due_from AND now_ms
                  ORDER BY o.due_at, o.place LIMIT {MAX_DUE} + {MAX_SKIPPED}) s;
        END IF;
    END IF;
    IF has_notices OR has_due THEN
        has_notices := (_follow(space, now_ms, in_rounds)).has_more;
    END IF;
    IF space.paused THEN
        RETURN;
    ELSIF space.unparking THEN
        SELECT u.has_more, u.moved INTO space.unparking, unparked FROM _unpark(space.ns, CASE WHEN in_rounds THEN {MAX_PARKED} END) u;
    END IF;
    -- A timeout may have made the gate just now.
    IF has_gate OR (has_due AND space.policy ? 'breaker') THEN
        gate := _tidy_gate(space, robot, names, now_ms);
        numbers := _narrowed(gate, robot, numbers, now_ms);
    END IF;
    IF has_notices THEN
        -- The remaining ones may cancel jobs that this claim would take.
        is_cut_short := true;
    ELSIF has_many_expired OR space.unparking THEN
        -- Jobs that other transactions have locked are no reason to repeat at once.
        is_cut_short := has_many_expired IS TRUE OR unparked > 0;
    ELSIF gate IS NOT NULL AND _is_shut_out(space.ns, gate, robot, now_ms) THEN
        picked := '{}';
    ELSIF space.policy ? 'fairBy' THEN
        IF _park_for_turns(space, numbers, now_ms, in_rounds) THEN
            is_cut_short := true;
        ELSE
            SELECT * INTO picked, limit_keys, turn_keys, turn_counts FROM _pick_in_turns(space, numbers, _audience(queue, names), most, now_ms);
        END IF;
    ELSIF space.policy ? 'limits' THEN
        SELECT p.picked, p.limit_keys, is_cut_short OR p.has_stopped INTO picked, limit_keys, is_cut_short
        FROM _pick_within_limits(space.ns, space.policy -> 'limits', numbers, most, now_ms, in_rounds) p;
    ELSE
        LOOP
            -- SKIP LOCKED alone would lock a job whose claim has just committed, and so delay its settle.
            WITH first AS (SELECT c.at FROM _candidates(space.ns, numbers, reach, now_ms, skips_taken => true) c)
            SELECT (SELECT count(*) FROM first), ARRAY(
                SELECT l.ctid FROM first f CROSS JOIN LATERAL (
                    SELECT s.ctid FROM standing s WHERE s.ctid = f.at AND {IS_CANDIDATE} AND NOT {IS_TAKEN}
                    FOR UPDATE SKIP LOCKED) l LIMIT most)
            INTO seen, picked;
            EXIT WHEN cardinality(picked) = most OR seen < reach;
            reach := reach * 4;
        END LOOP;
    END IF;
    IF picked <> '{}' AND (gate IS NOT NULL OR EXISTS (SELECT FROM standing s WHERE s.ctid = ANY (picked) AND s.lost_leases >= {APART_AFTER})) THEN
        picked := picked[:_passing(space, gate, robot, picked, now_ms)];
        limit_keys := limit_keys[:cardinality(picked)];
    END IF;
    IF picked <> '{}' THEN
        IF receipt IS NOT NULL THEN
            claimed := ARRAY(SELECT (SELECT s.job FROM standing s WHERE s.ctid = p) FROM unnest(picked) p);
        END IF;
        default_timeout := CASE WHEN space.policy ? 'timeout' THEN _span(space.policy ->> 'timeout') END;
        RETURN QUERY
        WITH held AS (
            UPDATE standing s
            SET state = {CLAIMED}, attempts = s.attempts + 1, fence = s.fence + 1, settled = NULL, settled_run_at = NULL,
                claimed_by = robot, claimed_at = now_ms, flags = s.flags & ~{FRESH}, limit_key = j.limit_key,
                lease_expires_at = least(j.until, j.deadline), due_at = least(j.until, j.deadline), wait_until = j.deadline
            FROM (SELECT p.*, j.*, sum(octet_length(j.payload)) OVER (ROWS UNBOUNDED PRECEDING) - octet_length(j.payload) AS bytes_before
                  FROM unnest(picked, limit_keys) p (at, limit_key) CROSS JOIN LATERAL (
                      SELECT j.*, least({MAX_TIME}, now_ms + coalesce(lease, j.lease_ms,
                          ((SELECT jsonb_object_agg(n.name, n.lease_ms) FROM names n WHERE n.lease_ms IS NOT NULL) ->> j.name)::bigint,
                          space.lease_ms, _span_of(space.policy -> 'jobdefs' -> j.name ->> 'lease'), default_lease)) AS until,
                          now_ms + coalesce(CASE WHEN strpos(j.attributes, '"timeout"') > 0 THEN _span_of(j.attributes::json ->> 'timeout') END,
                          ((SELECT jsonb_object_agg(n.name, n.timeout_ms) FROM names n WHERE n.timeout_ms IS NOT NULL) ->> j.name)::bigint,
                          default_timeout) AS deadline
                      FROM jobs j WHERE j.job = (SELECT o.job FROM standing o WHERE o.ctid = p.at) LIMIT 1) j) j
            WHERE s.ctid = j.at AND j.bytes_before < {MAX_BYTES}
            RETURNING s.job, s.place, s.priority, s.lane, s.flags, s.attempts, s.max_attempts, s.fence, s.lost_leases, s.run_at,
                      s.expires_at, s.lease_expires_at, s.claimed_at, s.retention_ms, j.id, j.name, j.lane, j.key, j.dedup_key,
                      j.payload, j.created_at, j.backoff, j.lease_ms, j.traceparent, j.attributes,
                      CASE WHEN s.flags & {HAS_DETAILS} <> 0 THEN (
                          SELECT json_build_array(d.wait, d.progress, d.started_at, d.output, d.exception)::text
                          FROM details d WHERE d.job = s.job) END, s.wait_until
        ), counted AS (
            -- From ready to claimed, with the waits of the jobs that are claimed for the first time.
            INSERT INTO changes (ns, at, amounts, measures)
            SELECT space.ns, now_ms, ARRAY[0, -count(*), 0, count(*)],
                   ARRAY[0, count(*) FILTER (WHERE h.fence = 1),
                         sum(greatest(now_ms - greatest(h.created_at, h.run_at), 0)) FILTER (WHERE h.fence = 1)::bigint]
            FROM held h HAVING count(*) > 0
        )
        SELECT * FROM held;
        GET DIAGNOSTICS taken = ROW_COUNT;
        IF limit_keys IS NOT NULL THEN
            PERFORM _charge(space.ns, space.policy -> 'limits', limit_keys[1:taken], now_ms);
        END IF;
        IF turn_keys IS NOT NULL THEN
            PERFORM _save_turns(_audience(queue, names), turn_keys[1:taken], turn_counts[1:taken], now_ms);
        END IF;
        IF receipt IS NOT NULL THEN
            PERFORM _keep_receipt(receipt, claimed[1:taken], now_ms);
        END IF;
    ELSIF is_cut_short THEN
        claimed_at := now_ms;
        RETURN NEXT;
    END IF;
END $$;
