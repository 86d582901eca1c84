-- Shared helpers. Names that start with an underscore are internal and may change in any release.

-- The operation's time in milliseconds: the supplied value, or the database's clock.
CREATE OR REPLACE FUNCTION acta._now(given bigint) RETURNS bigint
LANGUAGE sql VOLATILE AS $$
    SELECT coalesce(given, floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint)
$$;

-- Converts milliseconds to a timestamp.
CREATE OR REPLACE FUNCTION acta._instant(ms bigint) RETURNS timestamptz
LANGUAGE sql IMMUTABLE AS $$ SELECT timestamptz 'epoch' + ms * interval '1 millisecond' $$;

CREATE OR REPLACE FUNCTION acta._ms(instant timestamptz) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$ SELECT floor(extract(epoch FROM instant) * 1000)::bigint $$;

-- Formats a timestamp as the other stores do.
CREATE OR REPLACE FUNCTION acta._instant_text(instant timestamptz) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT to_char(acta._instant(acta._ms(instant)) AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"')
$$;

-- Raises an error with a machine-readable SQLSTATE and detail.
CREATE OR REPLACE FUNCTION acta._refuse(code text, message text, what text DEFAULT NULL, given text DEFAULT NULL,
                                        existing text DEFAULT NULL, at_index integer DEFAULT NULL,
                                        hint text DEFAULT NULL) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    RAISE EXCEPTION USING
        ERRCODE = CASE code WHEN 'missing' THEN 'ACTA2' WHEN 'lost' THEN 'ACTA3' WHEN 'refused' THEN 'ACTA4'
                            WHEN 'closed' THEN 'ACTA5' WHEN 'isolation' THEN 'ACTA6'
                            WHEN 'format' THEN 'ACTA7' WHEN 'full' THEN 'ACTA8' WHEN 'cancelled' THEN 'ACTA9'
                            ELSE 'ACTA1' END,
        MESSAGE = message,
        DETAIL = json_strip_nulls(json_build_object('code', code, 'what', what, 'given', given, 'existing', existing,
                                                    'index', at_index))::text,
        HINT = coalesce(hint, '');
END $$;

-- Takes the ledger's write lock in shared mode until the transaction ends. A copy takes it exclusively, and watermarks
-- advance according to who holds it. `own` means that the caller ends its transaction immediately.
--
-- Returns a value because an assignment is cheaper than PERFORM.
CREATE OR REPLACE FUNCTION acta._lock_ledger(own boolean) RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        PERFORM acta._refuse(
            'isolation', format('the ledger requires a READ COMMITTED transaction, but this one is %s',
                                upper(current_setting('transaction_isolation'))),
            hint => 'use BEGIN ISOLATION LEVEL READ COMMITTED; reads after a lock wait must see the latest data');
    END IF;
    RETURN pg_advisory_xact_lock_shared({LEDGER_LOCK}, CASE WHEN own THEN 1 ELSE 2 END);
END $$;

-- Every write starts with this function or with both of its steps. Returns a value, like `_lock_ledger`.
CREATE OR REPLACE FUNCTION acta._begin(own boolean) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    supplied text := acta._lock_ledger(own);
BEGIN
    SELECT CASE WHEN {IS_ADMITTED} THEN g.openness END INTO supplied
    FROM acta.ledger g WHERE NOT (g.is_open AND {IS_ADMITTED});
    IF FOUND AND supplied IS NULL THEN
        PERFORM acta._refuse('format', 'the ledger no longer admits this release', 'format', g.oldest_format::text)
        FROM acta.ledger g;
    ELSIF FOUND THEN
        PERFORM acta._refuse('closed', 'the ledger is read-only: ' || supplied, 'openness', supplied);
    END IF;
    RETURN true;
END $$;

-- The defaults for each kind of queue (acta-core: Family).
CREATE OR REPLACE FUNCTION acta._family(path text, OUT queue text, OUT max_attempts integer, OUT lease_ms bigint,
                                        OUT has_priority boolean, OUT business_is_final boolean)
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    queue := regexp_replace(path, '^(queues|transactions)/', '');
    max_attempts := acta._attempts_of(path);
    lease_ms := acta._lease_of(path);
    has_priority := path NOT LIKE 'queues/%' AND path NOT LIKE 'transactions/%';
    business_is_final := path NOT LIKE 'queues/%';
END $$;

CREATE OR REPLACE FUNCTION acta._attempts_of(path text) RETURNS integer
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN path LIKE 'queues/%' THEN 1 WHEN path LIKE 'transactions/%' THEN 3 ELSE 15 END
$$;

-- A count from a queue's settings, which may exceed an integer.
CREATE OR REPLACE FUNCTION acta._integer_of(given jsonb) RETURNS integer
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN given IS NOT NULL THEN least(given::bigint, 2147483647)::integer END
$$;

-- A setting of a queue, or else what a worker has registered for this job name (acta-core: QueueConfig::jobdefs).
CREATE OR REPLACE FUNCTION acta._setting(policy jsonb, job_name text, setting text) RETURNS jsonb
LANGUAGE sql IMMUTABLE AS $$
    SELECT coalesce(policy -> setting, policy -> 'jobdefs' -> job_name -> setting)
$$;

CREATE OR REPLACE FUNCTION acta._lease_of(path text) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN path LIKE 'queues/%' THEN 600000 WHEN path LIKE 'transactions/%' THEN 300000
                ELSE 180000 END::bigint
$$;

-- The stored spelling of a queue's name (acta-core: Namespace). Rejects an invalid name.
CREATE OR REPLACE FUNCTION acta._queue_path(wanted text) RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
    IF wanted IS NULL OR wanted !~ '^((jobs|queues|transactions|plain)/)?[A-Za-z0-9][A-Za-z0-9._-]{0,99}$' THEN
        PERFORM acta._refuse('invalid', format(
            'queue %L must be 1 to 100 letters, digits, dots, underscores or hyphens, starting with a letter or digit, '
            'with an optional "jobs/", "transactions/" or "plain/" prefix', left(wanted, 200)),
            'queue', left(wanted, 200));
    END IF;
    RETURN CASE WHEN wanted LIKE 'jobs/%' THEN 'queues' || substr(wanted, 5)
                WHEN wanted LIKE 'plain/%' THEN substr(wanted, 7) ELSE wanted END;
END $$;

-- The namespace of this path; null if there is none.
CREATE OR REPLACE FUNCTION acta._namespace(wanted text) RETURNS acta.namespaces
LANGUAGE plpgsql STABLE AS $$
DECLARE
    found_one acta.namespaces;
BEGIN
    SELECT * INTO found_one FROM acta.namespaces n WHERE lower(n.path) = lower(wanted COLLATE "C");
    IF found_one.path <> wanted THEN
        PERFORM acta._refuse('case', format('queue %I differs from the existing %I only by case', wanted,
                                            found_one.path), 'queue', wanted, found_one.path);
    END IF;
    RETURN found_one;
END $$;

-- The namespace of this path, created if it is missing.
CREATE OR REPLACE FUNCTION acta._ensure_namespace(wanted text) RETURNS acta.namespaces
LANGUAGE plpgsql AS $$
DECLARE
    found_one acta.namespaces := acta._namespace(wanted);
BEGIN
    IF found_one.ns IS NULL THEN
        wanted := acta._queue_path(wanted);
        INSERT INTO acta.namespaces (path) VALUES (wanted) ON CONFLICT DO NOTHING;
        found_one := acta._namespace(wanted);
    END IF;
    RETURN found_one;
END $$;

-- The last digit of a number in lower-case base 36.
CREATE OR REPLACE FUNCTION acta._digit(number bigint) RETURNS text
LANGUAGE sql IMMUTABLE AS $$ SELECT substr('0123456789abcdefghijklmnopqrstuvwxyz', (number % 36)::integer + 1, 1) $$;

CREATE OR REPLACE FUNCTION acta._base36(number bigint) RETURNS text
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    digits text := '';
BEGIN
    LOOP
        digits := acta._digit(number) || digits;
        number := number / 36;
        EXIT WHEN number = 0;
    END LOOP;
    RETURN digits;
END $$;

-- The row number encoded in a generated id. Callers must still compare the full id.
CREATE OR REPLACE FUNCTION acta._row_of(id text) RETURNS bigint
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    rest text := substring(id FROM '-([0-9a-z]{5,17})$');
    number numeric := 0;
    short bigint := 0;
BEGIN
    IF rest IS NULL THEN
        RETURN NULL;
    END IF;
    IF length(rest) <= 16 THEN
        FOR i IN 5 .. length(rest) LOOP
            short := short * 36 + strpos('0123456789abcdefghijklmnopqrstuvwxyz', substr(rest, i, 1)) - 1;
        END LOOP;
        RETURN short;
    END IF;
    FOR i IN 5 .. length(rest) LOOP
        number := number * 36 + strpos('0123456789abcdefghijklmnopqrstuvwxyz', substr(rest, i, 1)) - 1;
    END LOOP;
    RETURN CASE WHEN number < 9223372036854775808 THEN number::bigint END;
END $$;

-- Eight bytes of the SHA-256 of a text, as every store computes it. As IMMUTABLE, it would not be inlined.
CREATE OR REPLACE FUNCTION acta._digest(given text) RETURNS bigint
LANGUAGE sql STABLE AS $$
    SELECT ('x' || encode(substr(sha256(convert_to(given, 'UTF8')), 1, 8), 'hex'))::bit(64)::bigint
$$;

-- A duration such as 90s or 1h30m, in milliseconds; null if it is malformed or longer than 1,000 years.
CREATE OR REPLACE FUNCTION acta._span_of(written text) RETURNS bigint
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    part numeric[] := regexp_match(written,
                                   '^(?:([0-9]+)d)?(?:([0-9]+)h)?(?:([0-9]+)m)?(?:([0-9]+)s)?(?:([0-9]+)ms)?$');
    ms numeric := coalesce(part[1] * 86400000, 0) + coalesce(part[2] * 3600000, 0) + coalesce(part[3] * 60000, 0)
                  + coalesce(part[4] * 1000, 0) + coalesce(part[5], 0);
BEGIN
    RETURN CASE WHEN written <> '' AND part IS NOT NULL AND ms <= 31536000000000 THEN ms END;
END $$;

-- A duration in the form that the ledger stores: one number and one unit.
CREATE OR REPLACE FUNCTION acta._span(written text) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE ltrim(written, '0123456789')
        WHEN 's' THEN left(written, -1)::bigint * 1000 WHEN 'm' THEN left(written, -1)::bigint * 60000
        ELSE acta._span_of(written) END
$$;

-- A queue's row with the settings that apply to it (acta-core: Rules::policy).
CREATE OR REPLACE FUNCTION acta._effective(INOUT space acta.namespaces)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    source acta.namespaces;
BEGIN
    IF space.policy @? '$.limits.owner' THEN
        space.policy := jsonb_set(space.policy, '{limits}', acta._resolve_limits(space.path, space.policy -> 'limits'));
    END IF;
    IF space.path LIKE '%.on-failure' THEN
        SELECT * INTO source FROM acta.namespaces n WHERE n.path = left(space.path, -length('.on-failure'));
        space.policy := jsonb_strip_nulls(jsonb_build_object(
            'timeout', source.policy -> 'timeout',
            'successRetention', CASE WHEN space.retention_ms IS NULL THEN source.policy -> 'successRetention' END))
            || space.policy;
        space.lease_ms := coalesce(space.lease_ms, source.lease_ms);
        space.retention_ms := coalesce(space.retention_ms, source.retention_ms);
    END IF;
END $$;

-- Begins a write and returns the queue's effective row. A missing queue is refused if it is `required`.
CREATE OR REPLACE FUNCTION acta._open(queue text, required boolean DEFAULT true, own boolean DEFAULT true)
RETURNS acta.namespaces
LANGUAGE plpgsql AS $$
DECLARE
    locked constant text := acta._lock_ledger(own);
    space acta.namespaces;
BEGIN
    SELECT * INTO space FROM acta.namespaces n
    WHERE n.path = queue AND (SELECT g.is_open AND {IS_ADMITTED} FROM acta.ledger g);
    IF NOT FOUND THEN
        -- These refuse a closed ledger, a release that it does not admit, and a name that differs only by case.
        PERFORM acta._begin(own);
        space := acta._namespace(queue);
        IF space.ns IS NULL AND required THEN
            PERFORM acta._refuse('missing', format('there is no queue %s', queue), 'queue', queue);
        END IF;
    END IF;
    RETURN CASE WHEN space.policy ? 'limits' OR space.path LIKE '%.on-failure' THEN acta._effective(space)
                ELSE space END;
END $$;

-- A job's stored attributes. Text that PostgreSQL cannot read counts as none, so that it cannot block a queue.
CREATE OR REPLACE FUNCTION acta._attributes(stored text) RETURNS jsonb
LANGUAGE plpgsql IMMUTABLE STRICT AS $$
BEGIN
    IF strpos(stored, '\u0000') > 0 THEN
        -- After an escaped backslash, these characters are ordinary text.
        stored := replace(replace(stored, '\\', '\u005c'), '\u0000', '\ufffd');
    END IF;
    RETURN stored::jsonb;
EXCEPTION WHEN data_exception THEN
    RETURN NULL;
END $$;

-- Whether a job with these attributes replaces its duplicate.
CREATE OR REPLACE FUNCTION acta._replaces(attributes jsonb) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$ SELECT (attributes ->> 'onDuplicate' = 'replace') IS TRUE $$;

-- The job with this id: by the row number that the id carries, or as an external id.
CREATE OR REPLACE FUNCTION acta._find(of_ns integer, number bigint, public_id text) RETURNS SETOF acta.jobs
LANGUAGE sql STABLE AS $$
    SELECT * FROM acta.jobs j WHERE j.job = number AND j.id = public_id AND j.ns = of_ns
    UNION ALL
    SELECT * FROM acta.jobs j WHERE j.is_foreign AND j.id = public_id AND j.ns = of_ns
    LIMIT 1
$$;

-- Why a claimant does not match the job's latest claim; null if it matches.
CREATE OR REPLACE FUNCTION acta._fence_fault(fence bigint, holder text, given_fence bigint, robot text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN fence IS NULL THEN 'missing'
                WHEN given_fence IS NULL AND robot IS NULL THEN 'nothing'
                WHEN fence = 0 THEN 'never'
                WHEN given_fence <> fence OR robot <> holder THEN 'lost' END
$$;
