-- Reads the JSON arrays of objects that SQL callers pass.

-- Each object's fields, with their values as text. `kinds` lists the allowed fields and their types. A null field
-- counts as absent, unless its type is `json`.
CREATE OR REPLACE FUNCTION acta._items(what text, list json, most integer, kinds jsonb) RETURNS jsonb[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    whole text := list::text;
    marker text := '';
BEGIN
    IF list IS NULL OR json_typeof(list) <> 'array' THEN
        PERFORM acta._demand(what, whole, 'is not a JSON array of objects');
    ELSIF json_array_length(list) > most THEN
        PERFORM acta._demand('number of ' || what, json_array_length(list)::text,
                             format('is more than the %s allowed', most));
    END IF;
    -- PostgreSQL cannot split an object that contains an escape which text cannot represent, even in a value that is
    -- only passed through. Mask the escapes during parsing.
    IF whole ~* '\\u(0000|d[89a-f])' THEN
        FOR i IN 0 .. length(whole) LOOP
            marker := format('~%s~', i);
            EXIT WHEN strpos(whole, marker) = 0;
        END LOOP;
        whole := regexp_replace(whole, '(?<!\\)((?:\\\\)*)\\u', '\1' || marker, 'g');
    END IF;
    RETURN ARRAY(SELECT acta._item(what, e.nth::integer - 1, e.item, kinds, marker)
                 FROM json_array_elements(whole::json) WITH ORDINALITY e (item, nth));
END $$;

-- The fields of one object, in which `marker` stands for the start of an escape.
CREATE OR REPLACE FUNCTION acta._item(what text, index integer, item json, kinds jsonb, marker text) RETURNS jsonb
LANGUAGE plpgsql STABLE AS $$
DECLARE
    key text;
    value text;
    kind text;
    fault text;
    fields jsonb := '{}';
BEGIN
    IF json_typeof(item) <> 'object' THEN
        PERFORM acta._refuse('invalid', format('%s[%s] is not a JSON object', what, index), what, at_index => index);
    END IF;
    FOR key, value IN SELECT m.key, replace(acta._json_text(m.value), marker, '\u') FROM json_each(item) m LOOP
        kind := kinds ->> key;
        IF kind IS NULL THEN
            fault := 'is unknown; expected one of ' || (SELECT string_agg(k, ', ') FROM jsonb_object_keys(kinds) k);
        ELSIF fields ? key THEN
            value := NULL;
            fault := 'appears twice';
        ELSIF kind <> 'json' THEN
            value := nullif(value, 'null');
            fault := acta._field_fault(kind, value);
        END IF;
        IF fault IS NOT NULL THEN
            PERFORM acta._refuse('invalid', format('%s[%s].%s %s %s', what, index, key, left(value, 80), fault), key,
                                 left(value, 80), at_index => index);
        END IF;
        fields := fields || jsonb_build_object(
            key, CASE WHEN kind IN ('text', 'name', 'instant', 'span') THEN value::json #>> '{}' ELSE value END);
    END LOOP;
    RETURN fields;
END $$;

-- Validates the JSON text of a field of this type.
CREATE OR REPLACE FUNCTION acta._field_fault(kind text, value text) RETURNS text
LANGUAGE sql STABLE AS $$
    SELECT CASE
        WHEN value IS NULL OR kind = 'value' THEN NULL
        WHEN kind = 'number' THEN CASE WHEN value !~ '^-?[0-9]{1,9}$' THEN 'is not an integer' END
        WHEN kind = 'large' THEN CASE WHEN value !~ '^[0-9]{1,18}$' THEN 'is not an integer' END
        WHEN kind = 'flag' THEN CASE WHEN value NOT IN ('true', 'false') THEN 'is neither true nor false' END
        WHEN kind = 'backoff' THEN acta._backoff_fault(value)
        WHEN kind = 'ids'
            THEN CASE WHEN value !~ '^\[\s*("[A-Za-z0-9._-]+"\s*,?\s*)*\]$' THEN 'is not a list of ids' END
        WHEN json_typeof(value::json) <> 'string' THEN 'is not a string'
        WHEN kind = 'instant' AND acta._instant_of(value::json #>> '{}') IS NULL
            THEN 'is not RFC 3339 with a zone, like 2026-10-03T09:12:00.000Z'
        WHEN kind = 'name' THEN acta._name_fault(value::json #>> '{}')
        WHEN kind = 'span' AND acta._span_of(value::json #>> '{}') IS NULL
            THEN 'is not a number with a unit, like 90s, 10m, 2h, 7d or 250ms, of at most 1000 years'
        END
$$;
