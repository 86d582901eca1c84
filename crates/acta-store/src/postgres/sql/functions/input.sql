-- Validates input from SQL callers, with the same limits as acta-core (name, json, policy).
--
-- Each `_…_fault` function returns an error message, or null for a valid value. They are single immutable expressions
-- that PostgreSQL inlines, so a batch is validated in one pass.

CREATE OR REPLACE FUNCTION acta._name_fault(given text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN given !~ '^[A-Za-z0-9][A-Za-z0-9._-]{0,99}$'
        THEN 'must be 1 to 100 letters, digits, dots, underscores or hyphens, starting with a letter or digit' END
$$;

CREATE OR REPLACE FUNCTION acta._label_fault(given text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN octet_length(given) NOT BETWEEN 1 AND 512
                THEN 'has ' || octet_length(given)::text || ' bytes; 1 to 512 are allowed'
                WHEN given ~ '[\u0001-\u001F\u007F-\u009F]' THEN 'contains a control character' END
$$;

CREATE OR REPLACE FUNCTION acta._id_fault(given text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN given IS NULL OR given !~ '^[A-Za-z0-9_-][A-Za-z0-9._-]{0,199}$'
        THEN 'must be 1 to 200 letters, digits, dots, underscores or hyphens, and must not start with a dot' END
$$;

-- Whether JSON is nested deeper than 128. Only text with that many brackets needs a full scan.
CREATE OR REPLACE FUNCTION acta._is_deep(given text) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    brackets text := regexp_replace(regexp_replace(given, '"(\\.|[^"\\])*"', '', 'g'), '[^][{}]', '', 'g');
BEGIN
    FOR i IN 1 .. 128 LOOP
        brackets := regexp_replace(brackets, '\[\]|\{\}', '', 'g');
        IF brackets = '' THEN
            RETURN false;
        END IF;
    END LOOP;
    RETURN true;
END $$;

CREATE OR REPLACE FUNCTION acta._json_fault(given text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN octet_length(given) > 1048576
                THEN 'has ' || octet_length(given)::text || ' bytes, more than the 1048576 allowed'
                WHEN length(given) - length(translate(given, '[{', '')) > 128 AND acta._is_deep(given)
                THEN 'is nested deeper than 128' END
$$;

-- A JSON value's text without surrounding whitespace.
CREATE OR REPLACE FUNCTION acta._json_text(given json) RETURNS text
LANGUAGE sql IMMUTABLE AS $$ SELECT btrim(given::text, E' \t\n\r') $$;

CREATE OR REPLACE FUNCTION acta._instant_fault(given timestamptz) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN given < timestamptz '1970-01-01 00:00:00Z' OR given > timestamptz '9999-12-30 00:00:00Z'
        THEN 'is outside 1970 to 9999' END
$$;

-- Parses an RFC 3339 timestamp; null if invalid. The zone is required, so that sessions agree on the result.
CREATE OR REPLACE FUNCTION acta._instant_of(written text) RETURNS timestamptz
LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    IF written ~ '^[0-9]{4}-[0-9]{2}-[0-9]{2}[Tt ][0-9]{2}:[0-9]{2}(:[0-9]{2}(\.[0-9]+)?)?'
                 '([Zz]|[+-][0-9]{2}(:?[0-9]{2})?)$' THEN
        RETURN written::timestamptz;
    END IF;
    RETURN NULL;
EXCEPTION WHEN data_exception THEN
    RETURN NULL;
END $$;

CREATE OR REPLACE FUNCTION acta._interval_ms(given interval) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    -- least() ignores nulls, so without the condition a null would become the maximum duration.
    SELECT CASE WHEN given IS NOT NULL
        THEN greatest(-1, least(31536000000000, floor(extract(epoch FROM given) * 1000)))::bigint END
$$;

-- Validates a back-off: "none", or two durations.
CREATE OR REPLACE FUNCTION acta._backoff_fault(given text) RETURNS text
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    supplied json := given;
    known constant text := 'is neither "none" nor an object like {"initial": "1s", "max": "5m"}';
BEGIN
    IF json_typeof(supplied) = 'string' AND supplied #>> '{}' = 'none' THEN
        RETURN NULL;
    END IF;
    IF json_typeof(supplied) <> 'object'
       OR (SELECT array_agg(k ORDER BY k) FROM json_object_keys(supplied) k) <> '{initial,max}'
       OR (SELECT bool_or(json_typeof(e.value) <> 'string' OR acta._span_of(e.value #>> '{}') IS NULL)
           FROM json_each(supplied) e) IS DISTINCT FROM false THEN
        RETURN known;
    END IF;
    RETURN NULL;
END $$;

-- Validates a traceparent (acta-core: Traceparent).
CREATE OR REPLACE FUNCTION acta._traceparent_fault(given text) RETURNS text
LANGUAGE sql IMMUTABLE STRICT AS $$
    SELECT CASE WHEN given !~ '^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$' OR given ~ '^ff|-0{32}-|-0{16}-'
        THEN 'is not of the form 00-<32 digits>-<16 digits>-<2 digits>, in lower-case hexadecimal' END
$$;

-- A back-off in its stored form.
CREATE OR REPLACE FUNCTION acta._backoff_text(given text) RETURNS text
LANGUAGE sql IMMUTABLE STRICT AS $$
    SELECT CASE json_typeof(given::json) WHEN 'string' THEN '"none"'
        ELSE format('{"initial":"%s","max":"%s"}', given::json ->> 'initial', given::json ->> 'max') END
$$;

-- Raises an error if an argument failed validation.
CREATE OR REPLACE FUNCTION acta._demand(what text, given text, fault text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF fault IS NOT NULL THEN
        PERFORM acta._refuse(
            'invalid',
            format('%s %L %s', what, CASE WHEN length(given) > 80 THEN left(given, 80) || '…' ELSE given END, fault),
            what, left(given, 80));
    END IF;
END $$;
