-- The public functions that end claims.

-- Truncates text to a byte limit.
CREATE OR REPLACE FUNCTION acta._cut(given text, most integer) RETURNS text
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    bytes bytea;
BEGIN
    IF octet_length(given) <= most THEN
        RETURN given;
    END IF;
    bytes := convert_to(given, 'UTF8');
    -- Cut at a character boundary.
    WHILE get_byte(bytes, most) & 192 = 128 LOOP
        most := most - 1;
    END LOOP;
    RETURN convert_from(substr(bytes, 1, most), 'UTF8') || '…';
END $$;

-- Formats a duration as the other stores do.
CREATE OR REPLACE FUNCTION acta._span_text(ms bigint) RETURNS text
LANGUAGE sql IMMUTABLE STRICT AS $$
    SELECT CASE WHEN ms = 0 THEN '0s'
                ELSE (SELECT ms / u.length || u.unit
                      FROM (VALUES (1, 86400000, 'd'), (2, 3600000, 'h'), (3, 60000, 'm'), (4, 1000, 's'), (5, 1, 'ms'))
                           u (nth, length, unit)
                      WHERE ms % u.length = 0 ORDER BY u.nth LIMIT 1) END
$$;

-- Encodes an outcome for `_settle`. `mark` is the digest that detects a repeated settlement. It must equal
-- Outcome::mark in acta-core, because the repeat may come from Rust.
CREATE OR REPLACE FUNCTION acta._outcome(
    word text, output text, kind text, message text, code text, details text, retry_ms bigint, until timestamptz, signal text,
    OUT fault_of text, OUT fault text, OUT outcome smallint, OUT mark bigint, OUT supplied text, OUT instant bigint
)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    written text;
    at_text text;
BEGIN
    IF word = 'succeeded' AND output IS NULL THEN
        -- The common case.
        outcome := {SUCCESS};
        mark := 0;
        RETURN;
    END IF;
    IF acta._instant_fault(until) IS NULL THEN
        at_text := '"' || acta._instant_text(until) || '"';
    END IF;
    IF acta._instant_fault(until) IS NOT NULL THEN
        fault_of := 'until';
        fault := acta._instant_fault(until);
    ELSIF word = 'succeeded' THEN
        fault_of := 'output';
        fault := acta._json_fault(output);
        outcome := {SUCCESS};
        supplied := output;
        written := '["succeeded",' || output || ']';
    ELSIF word = 'failed' THEN
        fault_of := CASE WHEN message IS NULL THEN 'message' WHEN kind IN ('business', 'system') THEN 'details' ELSE 'kind' END;
        fault := CASE fault_of WHEN 'message' THEN 'is missing; describe the failure'
                               WHEN 'kind' THEN 'is neither business nor system'
                               ELSE acta._json_fault(details) END;
        IF fault IS NULL AND retry_ms < 0 THEN
            fault_of := 'retryAfter';
            fault := 'is in the past';
        END IF;
        outcome := CASE kind WHEN 'business' THEN {BUSINESS_FAILURE} ELSE {SYSTEM_FAILURE} END;
        supplied := '{"kind":"' || kind || '","message":' || to_json(acta._cut(message, 65536))
                || coalesce(',"code":' || to_json(acta._cut(code, 1024)), '') || coalesce(',"details":' || details, '') || '}';
        instant := retry_ms;
        written := '["failed","' || kind || '",' || to_json(message) || ',' || coalesce(to_json(code)::text, 'null') || ','
                   || coalesce(details, 'null') || ',' || coalesce('"' || acta._span_text(retry_ms) || '"', 'null') || ']';
    ELSIF word = 'wait' THEN
        fault_of := CASE WHEN signal IS NULL THEN 'until' ELSE 'signal' END;
        fault := CASE WHEN signal IS NULL AND until IS NULL THEN 'is missing; a wait requires a deadline or a signal'
                      WHEN signal = {FOR_DEPENDENCIES} THEN 'is reserved for the ledger' ELSE acta._name_fault(signal) END;
        outcome := {WAIT};
        supplied := signal;
        instant := acta._ms(until);
        written := '["wait",' || coalesce(at_text, 'null') || ',' || coalesce(to_json(signal)::text, 'null') || ']';
    ELSIF word = 'snooze' THEN
        fault_of := 'until';
        fault := CASE WHEN until IS NULL THEN 'is missing' END;
        outcome := {SNOOZE};
        instant := acta._ms(until);
        written := '["snooze",' || at_text || ']';
    ELSIF word = 'release' THEN
        outcome := {RELEASE};
        written := '["release"]';
    ELSIF word = 'cancelled' THEN
        outcome := {CANCEL};
        written := '["cancelled"]';
    ELSE
        fault_of := 'outcome';
        fault := 'must be one of succeeded, failed, wait, snooze, release, cancelled';
    END IF;
    mark := acta._digest(written) >> 4;
END $$;

-- Raises the error for the `fault` of a claim, if it has one.
CREATE OR REPLACE FUNCTION acta._refuse_claim(queue text, id text, fence bigint, fault text, state smallint, latest_fence bigint, holder text)
RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF fault = 'missing' THEN
        PERFORM acta._refuse('missing', format('there is no job %s in queue %s', id, queue), 'job', id);
    ELSIF fault = 'lost' THEN
        PERFORM acta._refuse('lost', format('lease lost: job %s is no longer held under fence %s; it is %s, claim %s by %L', id,
                                            fence, acta._state_name(state), latest_fence, holder), 'job', id,
                             hint => 'the job was reclaimed or has finished: roll back, then claim another job');
    ELSIF fault IS NOT NULL THEN
        PERFORM acta._refuse('refused', format('job %s is %s: %s', id, acta._state_name(state), CASE fault
            WHEN 'never' THEN 'it was never claimed' ELSE 'this claim was already settled with a different outcome' END), 'job', id);
    END IF;
END $$;

-- Settles one claim. A rejection raises an error, which aborts the caller's transaction.
CREATE OR REPLACE FUNCTION acta._settle_single(
    queue text, id text, fence bigint, word text, output text, kind text, message text, code text, details text,
    retry_ms bigint, until timestamptz, signal text, OUT state text, OUT run_at timestamptz
)
LANGUAGE plpgsql AS $$
#variable_conflict use_column
DECLARE
    o record := acta._outcome(word, output, kind, message, code, details, retry_ms, until, signal);
    a record;
BEGIN
    queue := acta._queue_path(queue);
    PERFORM acta._demand('id', id, acta._id_fault(id));
    PERFORM acta._demand('fence', NULL, CASE WHEN fence IS NULL THEN 'is missing; pass the fence returned by the claim' END);
    PERFORM acta._demand(o.fault_of, CASE o.fault_of WHEN 'output' THEN output WHEN 'details' THEN details WHEN 'kind' THEN kind
                         WHEN 'signal' THEN signal WHEN 'until' THEN until::text WHEN 'retryAfter' THEN retry_ms || 'ms' END,
                         o.fault);
    SELECT s.* INTO a FROM acta._settle(queue, ARRAY[acta._row_of(id)], ARRAY[id], ARRAY[fence], NULL, ARRAY[o.outcome],
                                        ARRAY[o.mark], ARRAY[o.supplied], ARRAY[o.instant], NULL, NULL, false) s;
    PERFORM acta._refuse_claim(queue, id, fence, a.fault, a.state, a.fence, a.holder) WHERE a.fault IS NOT NULL;
    state := acta._state_name(a.state);
    run_at := acta._instant(a.run_at);
END $$;

CREATE OR REPLACE FUNCTION acta.complete(queue text, id text, fence bigint, output json DEFAULT NULL,
                                         OUT state text, OUT run_at timestamptz)
LANGUAGE sql
SET search_path = acta, pg_temp AS $$
    SELECT s.state, s.run_at
    FROM _settle_single(queue, id, fence, 'succeeded', _json_text(output), NULL, NULL, NULL, NULL, NULL, NULL, NULL) s
$$;
COMMENT ON FUNCTION acta.complete(text, text, bigint, json)
IS 'Marks the job as succeeded. Call it in the transaction that writes the results, so that both commit together.';

CREATE OR REPLACE FUNCTION acta.fail(
    queue text, id text, fence bigint, message text, kind text DEFAULT 'system', code text DEFAULT NULL,
    details json DEFAULT NULL, retry_after interval DEFAULT NULL, OUT state text, OUT run_at timestamptz
)
LANGUAGE sql
SET search_path = acta, pg_temp AS $$
    SELECT s.state, s.run_at
    FROM _settle_single(queue, id, fence, 'failed', NULL, kind, message, code, _json_text(details), _interval_ms(retry_after),
                        NULL, NULL) s
$$;
COMMENT ON FUNCTION acta.fail(text, text, bigint, text, text, text, json, interval)
IS 'Fails the attempt. The job is retried if it is retryable and has attempts left.';

CREATE OR REPLACE FUNCTION acta.snooze(queue text, id text, fence bigint, until timestamptz,
                                       OUT state text, OUT run_at timestamptz)
LANGUAGE sql
SET search_path = acta, pg_temp AS $$
    SELECT s.state, s.run_at
    FROM _settle_single(queue, id, fence, 'snooze', NULL, NULL, NULL, NULL, NULL, NULL, until, NULL) s
$$;
COMMENT ON FUNCTION acta.snooze(text, text, bigint, timestamptz)
IS 'Postpones the job until a timestamp, without using an attempt.';

CREATE OR REPLACE FUNCTION acta.wait(queue text, id text, fence bigint, signal text DEFAULT NULL,
                                     until timestamptz DEFAULT NULL, OUT state text, OUT run_at timestamptz)
LANGUAGE sql
SET search_path = acta, pg_temp AS $$
    SELECT s.state, s.run_at
    FROM _settle_single(queue, id, fence, 'wait', NULL, NULL, NULL, NULL, NULL, NULL, until, signal) s
$$;
COMMENT ON FUNCTION acta.wait(text, text, bigint, text, timestamptz)
IS 'Suspends the job until a signal or a deadline, whichever comes first. Ends the claim without using an attempt.';

CREATE OR REPLACE FUNCTION acta.release(queue text, id text, fence bigint, OUT state text, OUT run_at timestamptz)
LANGUAGE sql
SET search_path = acta, pg_temp AS $$
    SELECT s.state, s.run_at
    FROM _settle_single(queue, id, fence, 'release', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL) s
$$;
COMMENT ON FUNCTION acta.release(text, text, bigint)
IS 'Returns the job to the queue without using an attempt.';

CREATE OR REPLACE FUNCTION acta.cancelled(queue text, id text, fence bigint, OUT state text, OUT run_at timestamptz)
LANGUAGE sql
SET search_path = acta, pg_temp AS $$
    SELECT s.state, s.run_at
    FROM _settle_single(queue, id, fence, 'cancelled', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL) s
$$;
COMMENT ON FUNCTION acta.cancelled(text, text, bigint)
IS 'Confirms that the job stopped after a cancellation request; see `cancel_requested` in acta.heartbeat.';

CREATE OR REPLACE FUNCTION acta.settle(queue text, settlements json)
RETURNS TABLE (id text, state text, run_at timestamptz, fault text)
LANGUAGE plpgsql
SET search_path = acta, pg_temp AS $$
#variable_conflict use_column
DECLARE
    supplied record := _members('settlements', settlements, 10000, '{"id": "text", "fence": "large", "outcome": "text",
        "output": "value", "kind": "text", "message": "text", "code": "text", "details": "value", "retryAfter": "span",
        "until": "instant", "signal": "text"}');
    a record;
    bad record;
BEGIN
    queue := _queue_path(queue);
    IF supplied.size = 0 THEN
        RETURN;
    END IF;
    WITH each AS (
        SELECT m.nth,
               max(m.val) FILTER (WHERE m.key = 'id') AS id, max(m.val) FILTER (WHERE m.key = 'fence')::bigint AS fence,
               max(m.val) FILTER (WHERE m.key = 'outcome') AS outcome, max(m.val) FILTER (WHERE m.key = 'output') AS output,
               max(m.val) FILTER (WHERE m.key = 'kind') AS kind, max(m.val) FILTER (WHERE m.key = 'message') AS message,
               max(m.val) FILTER (WHERE m.key = 'code') AS code, max(m.val) FILTER (WHERE m.key = 'details') AS details,
               _span_of(max(m.val) FILTER (WHERE m.key = 'retryAfter')) AS retry_ms,
               _instant_of(max(m.val) FILTER (WHERE m.key = 'until')) AS until,
               max(m.val) FILTER (WHERE m.key = 'signal') AS signal
        FROM unnest(supplied.nths, supplied.keys, supplied.vals) m (nth, key, val)
        GROUP BY m.nth
    ), judged AS (
        SELECT n.nth, e.id, e.fence, o.*,
               CASE WHEN _id_fault(e.id) IS NOT NULL THEN 'id ' || _id_fault(e.id)
                    WHEN e.fence IS NULL THEN 'fence is missing; pass the fence returned by the claim'
                    WHEN o.fault IS NOT NULL THEN o.fault_of || ' ' || o.fault END AS why
        FROM generate_series(1, supplied.size) n (nth)
        LEFT JOIN each e ON e.nth = n.nth
        CROSS JOIN LATERAL _outcome(e.outcome, e.output, coalesce(e.kind, 'system'), e.message, e.code, e.details, e.retry_ms,
                                    e.until, e.signal) o
    )
    SELECT array_agg(j.id ORDER BY j.nth) AS ids, array_agg(j.fence ORDER BY j.nth) AS fences,
           array_agg(j.outcome ORDER BY j.nth) AS outcomes, array_agg(j.mark ORDER BY j.nth) AS marks,
           array_agg(j.supplied ORDER BY j.nth) AS outcome_data, array_agg(j.instant ORDER BY j.nth) AS instants,
           min(j.nth) FILTER (WHERE j.why IS NOT NULL) AS bad_at,
           (array_agg(j.why ORDER BY j.nth) FILTER (WHERE j.why IS NOT NULL))[1] AS why
    INTO a
    FROM judged j;
    IF a.why IS NOT NULL THEN
        PERFORM _refuse('invalid', format('settlements[%s].%s', a.bad_at - 1, a.why), 'settlement', at_index => a.bad_at - 1);
    END IF;
    RETURN QUERY
    SELECT a.ids[s.nth], _state_name(s.state), CASE WHEN s.fault IS NULL THEN _instant(s.run_at) END,
           CASE s.fault WHEN 'missing' THEN 'not-found' WHEN 'lost' THEN 'lease-lost' WHEN 'never' THEN 'refused'
                        WHEN 'other' THEN 'refused' ELSE s.fault END
    FROM ROWS FROM (_settle(queue, _rows_of(a.ids), a.ids, a.fences, NULL, a.outcomes, a.marks, a.outcome_data, a.instants, NULL, NULL, false))
         WITH ORDINALITY s (fault, state, run_at, fence, holder, drew, nth);
END $$;
COMMENT ON FUNCTION acta.settle(text, json)
IS 'Settles a batch of claims, checking each fence separately. A rejected claim has its error in `fault`; the rest apply.';
