-- Encodes and validates the outcomes of SQL callers.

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

-- The digest that detects a repeated settlement. It must equal Outcome::mark in acta-core, because the repeat may come
-- from Rust.
CREATE OR REPLACE FUNCTION acta._mark(VARIADIC parts text[]) RETURNS bigint
LANGUAGE sql STABLE AS $$ SELECT acta._digest('[' || array_to_string(parts, ',', 'null') || ']') >> 4 $$;

CREATE OR REPLACE FUNCTION acta._invalid_outcome(what text, given text, fault text) RETURNS acta.outcome
LANGUAGE sql IMMUTABLE AS $$ SELECT ROW(NULL, NULL, NULL, NULL, what, given, fault)::acta.outcome $$;

CREATE OR REPLACE FUNCTION acta._success(output text) RETURNS acta.outcome
LANGUAGE sql STABLE AS $$
    SELECT ROW({SUCCESS}, CASE WHEN output IS NULL THEN 0 ELSE acta._mark('"succeeded"', output) END, output, NULL,
               'output', output, acta._json_fault(output))::acta.outcome
$$;

CREATE OR REPLACE FUNCTION acta._failure(kind text, message text, code text, details text, retry_ms bigint)
RETURNS acta.outcome
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF message IS NULL THEN
        RETURN acta._invalid_outcome('message', NULL, 'is missing; describe the failure');
    ELSIF (kind IN ('business', 'system')) IS NOT TRUE THEN
        RETURN acta._invalid_outcome('kind', kind, 'is neither business nor system');
    ELSIF acta._json_fault(details) IS NOT NULL THEN
        RETURN acta._invalid_outcome('details', details, acta._json_fault(details));
    ELSIF retry_ms < 0 THEN
        RETURN acta._invalid_outcome('retryAfter', retry_ms || 'ms', 'is in the past');
    END IF;
    RETURN ROW(
        CASE kind WHEN 'business' THEN {BUSINESS_FAILURE} ELSE {SYSTEM_FAILURE} END,
        acta._mark('"failed"', to_json(kind)::text, to_json(message)::text, to_json(code)::text, details,
                   to_json(acta._span_text(retry_ms))::text),
        '{"kind":"' || kind || '","message":' || to_json(acta._cut(message, 65536))
            || coalesce(',"code":' || to_json(acta._cut(code, 1024)), '')
            || coalesce(',"details":' || details, '') || '}',
        retry_ms, NULL, NULL, NULL)::acta.outcome;
END $$;

-- The outcomes `wait`, `snooze`, `release` and `cancelled`.
CREATE OR REPLACE FUNCTION acta._other_outcome(word text, until timestamptz DEFAULT NULL, signal text DEFAULT NULL)
RETURNS acta.outcome
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF acta._instant_fault(until) IS NOT NULL THEN
        RETURN acta._invalid_outcome('until', until::text, acta._instant_fault(until));
    ELSIF word = 'wait' AND until IS NULL AND signal IS NULL THEN
        RETURN acta._invalid_outcome('until', NULL, 'is missing; a wait requires a deadline or a signal');
    ELSIF word = 'wait' THEN
        RETURN ROW({WAIT}, acta._mark('"wait"', to_json(acta._instant_text(until))::text, to_json(signal)::text),
                   signal, acta._ms(until), 'signal', signal,
                   CASE WHEN signal = {FOR_DEPENDENCIES} THEN 'is reserved for the ledger'
                        ELSE acta._name_fault(signal) END)::acta.outcome;
    ELSIF word = 'snooze' THEN
        RETURN ROW({SNOOZE}, acta._mark('"snooze"', to_json(acta._instant_text(until))::text), NULL, acta._ms(until),
                   'until', NULL, CASE WHEN until IS NULL THEN 'is missing' END)::acta.outcome;
    ELSIF word IN ('release', 'cancelled') THEN
        RETURN ROW(CASE word WHEN 'release' THEN {RELEASE} ELSE {CANCEL} END, acta._mark(to_json(word)::text), NULL,
                   NULL, NULL, NULL, NULL)::acta.outcome;
    END IF;
    RETURN acta._invalid_outcome('outcome', NULL, 'must be one of succeeded, failed, wait, snooze, release, cancelled');
END $$;
