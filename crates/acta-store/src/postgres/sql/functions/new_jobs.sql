-- The options of jobs that are being added: their defaults, and their checks.

-- Applies a queue's `jobName` and `uniqueKeys` (acta-core: QueueConfig::complete).
CREATE OR REPLACE FUNCTION acta._with_queue_options(policy jsonb, jobs acta.new_job[]) RETURNS acta.new_job[]
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    job acta.new_job;
    completed acta.new_job[] := '{}';
BEGIN
    FOREACH job IN ARRAY jobs LOOP
        job.name := coalesce(job.name, policy ->> 'jobName');
        IF policy ? 'uniqueKeys' AND job.dedup_key IS NULL THEN
            job.dedup_key := job.key;
            job.while_live := false;
        END IF;
        completed := completed || job;
    END LOOP;
    RETURN completed;
END $$;

-- Fills the gaps of a definition from the queue. Jobs without a name have a definition of nulls.
CREATE OR REPLACE FUNCTION acta._with_defaults(space acta.namespaces, named acta.names) RETURNS acta.names
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF space.policy ?| '{maxAttempts,retryable,backoff,jobdefs}' THEN
        named.max_attempts := coalesce(named.max_attempts,
                                       acta._integer_of(acta._setting(space.policy, named.name, 'maxAttempts')));
        named.retryable := coalesce(named.retryable, acta._setting(space.policy, named.name, 'retryable')::boolean);
        named.backoff := coalesce(named.backoff, acta._setting(space.policy, named.name, 'backoff')::text);
    END IF;
    named.max_attempts := coalesce(named.max_attempts, acta._attempts_of(space.path));
    RETURN named;
END $$;

-- Finds out which stages these jobs need, and reads their definitions.
CREATE OR REPLACE FUNCTION acta._survey(space acta.namespaces, jobs acta.new_job[]) RETURNS acta.batch
LANGUAGE plpgsql AS $$
DECLARE
    job acta.new_job;
    last_name text;
    wanted text[] := '{}';
    named acta.names;
    definitions acta.names[] := '{}';
    positions text[] := '{}';
    has_lanes boolean;
    has_options boolean;
    has_attributes boolean;
    dedup_keys integer := 0;
BEGIN
    FOREACH job IN ARRAY jobs LOOP
        IF coalesce(job.name, '') IS DISTINCT FROM last_name THEN
            last_name := coalesce(job.name, '');
            wanted := wanted || last_name;
        END IF;
        CONTINUE WHEN num_nonnulls(job.lane, job.dedup_key, job.attributes, job.priority, job.max_attempts,
                                   job.lease_ms) = 0;
        has_lanes := has_lanes OR job.lane IS NOT NULL;
        has_options := has_options OR num_nonnulls(job.priority, job.max_attempts, job.lease_ms) > 0;
        has_attributes := has_attributes OR job.attributes <> {ONLY_TYPED};
        dedup_keys := dedup_keys + num_nonnulls(job.dedup_key);
    END LOOP;
    FOR named IN SELECT * FROM acta.names n WHERE n.name = ANY (wanted) LOOP
        definitions := definitions || acta._with_defaults(space, named);
        positions := positions || named.name;
        positions := positions || cardinality(definitions)::text;
        has_lanes := has_lanes OR named.lane IS NOT NULL;
        has_options := has_options OR named.priority IS NOT NULL;
    END LOOP;
    IF '' = ANY (wanted) THEN
        named := NULL;
        named.number := 0;
        definitions := definitions || acta._with_defaults(space, named);
        positions := positions || ARRAY['', cardinality(definitions)::text];
    END IF;
    RETURN ROW(definitions, jsonb_object(positions), NOT jsonb_object(positions) ?& wanted, has_lanes IS TRUE,
               has_options IS TRUE, has_attributes IS TRUE, dedup_keys)::acta.batch;
END $$;

-- Gives the jobs that have no lane the lane of their definition.
CREATE OR REPLACE FUNCTION acta._with_default_lanes(jobs acta.new_job[], batch acta.batch) RETURNS acta.new_job[]
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    named acta.names;
    lanes jsonb := '{}';
    job acta.new_job;
    completed acta.new_job[];
BEGIN
    FOREACH named IN ARRAY batch.definitions LOOP
        CONTINUE WHEN named.lane IS NULL;
        lanes := lanes || jsonb_build_object(named.name, named.lane);
    END LOOP;
    IF lanes = '{}' THEN
        RETURN jobs;
    END IF;
    FOREACH job IN ARRAY jobs LOOP
        job.lane := coalesce(job.lane, lanes ->> job.name);
        completed := completed || job;
    END LOOP;
    RETURN completed;
END $$;

-- The flags that follow from a job's options.
CREATE OR REPLACE FUNCTION acta._option_flags(retryable boolean, dedup_key text, while_live boolean) RETURNS integer
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN NOT retryable THEN {NOT_RETRYABLE} ELSE 0 END
         | CASE WHEN dedup_key IS NULL THEN 0 WHEN while_live THEN {KEY_WHILE_LIVE} ELSE {KEY_KEPT} END
$$;

-- Refuses the first name that differs only by case from a registered name or from an earlier one.
CREATE OR REPLACE FUNCTION acta._check_name_case(names text[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acta._refuse('case', format('name %I differs from the existing %I only by case', c.name, c.known), 'name',
                         c.name, c.known, c.nth::integer - 1)
    FROM (SELECT i.nth, i.name, n.name AS known, 1 AS which
          FROM (SELECT u.name, min(u.nth) AS nth FROM unnest(names) WITH ORDINALITY u (name, nth) GROUP BY u.name) i
          JOIN acta.names n ON lower(n.name) = lower(i.name COLLATE "C") AND n.name <> i.name
          UNION ALL
          SELECT l.nth, l.name, l.before, 2
          FROM (SELECT u.*, lag(u.name) OVER (PARTITION BY lower(u.name COLLATE "C") ORDER BY u.nth) AS before
                FROM unnest(names) WITH ORDINALITY u (name, nth)) l
          WHERE l.before <> l.name
          ORDER BY 1, 4 LIMIT 1) c;
END $$;

-- Refuses the first job with an invalid name, priority, number of attempts or lease (acta-core: JobSpec::check).
CREATE OR REPLACE FUNCTION acta._check_options(queue text, jobs acta.new_job[], batch acta.batch) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    has_priority constant boolean := (acta._family(queue)).has_priority;
    definitions constant acta.names[] := batch.definitions;
    job acta.new_job;
    index integer := 0;
    what text;
    given bigint;
BEGIN
    FOREACH job IN ARRAY jobs LOOP
        given := coalesce(job.priority, (definitions[(batch.positions ->> job.name)::integer]).priority);
        what := CASE WHEN given NOT BETWEEN 0 AND 100 OR (given IS NOT NULL AND NOT has_priority) THEN 'priority'
                     WHEN job.max_attempts < 1 THEN 'maxAttempts'
                     WHEN job.lease_ms < 1 THEN 'lease' END;
        EXIT WHEN what IS NOT NULL;
        index := index + 1;
    END LOOP;
    IF batch.has_new_names THEN
        PERFORM acta._check_name_case(ARRAY(SELECT j.name FROM unnest(jobs) j LIMIT index + 1));
    END IF;
    IF what IS NOT NULL THEN
        given := CASE what WHEN 'priority' THEN given WHEN 'maxAttempts' THEN job.max_attempts ELSE job.lease_ms END;
        PERFORM acta._refuse('invalid', format('job %s: %s %s %s', index, what, given, CASE
            WHEN what = 'lease' THEN 'must be greater than zero'
            WHEN what = 'maxAttempts' THEN 'must be at least 1'
            WHEN has_priority THEN 'is not between 0 and 100'
            ELSE 'is only supported in plain queues; job and transaction queues run in insertion order' END),
            what, given::text, NULL, index);
    END IF;
END $$;

-- Refuses invalid attributes (acta-core: Attributes::check), and says whether any job replaces or refers to another.
CREATE OR REPLACE FUNCTION acta._check_attributes(jobs acta.new_job[], OUT replacing boolean, OUT links boolean)
LANGUAGE plpgsql AS $$
DECLARE
    bad record;
BEGIN
    SELECT j.ordinality::integer - 1 AS at, f.*, a ->> f.what AS given INTO bad
    FROM unnest(jobs) WITH ORDINALITY j, CAST(j.attributes AS jsonb) a, LATERAL (VALUES
        ('onDuplicate', 'requires a deduplication key; set dedupKey, or a key and unique',
         acta._replaces(a) AND j.dedup_key IS NULL),
        ('onDuplicate', 'is neither skip nor replace', a ->> 'onDuplicate' NOT IN ('skip', 'replace')),
        ('maxDelay', 'requires onDuplicate: replace', a ? 'maxDelay' AND NOT acta._replaces(a)),
        ('timeout', 'must be greater than zero', acta._span_of(a ->> 'timeout') = 0),
        ('cost', 'is not between 1 and {MAX_COST}', (a -> 'cost')::bigint NOT BETWEEN 1 AND {MAX_COST})
    ) f (what, why, applies)
    WHERE f.applies ORDER BY j.ordinality, f.why LIMIT 1;
    IF FOUND THEN
        PERFORM acta._refuse('invalid', format('%s %L %s', bad.what, bad.given, bad.why), bad.what, bad.given, bad.why,
                             bad.at);
    END IF;
    PERFORM acta._check_metadata(j.attributes -> 'metadata', j.ordinality - 1)
    FROM unnest(jobs) WITH ORDINALITY j WHERE j.attributes ? 'metadata';
    SELECT bool_or(acta._replaces(j.attributes)) IS TRUE, bool_or(j.attributes ?| '{after,always,ref,parent}') IS TRUE
    INTO replacing, links FROM unnest(jobs) j;
END $$;

-- Refuses the metadata of the job at `at_index` if it is invalid (acta-core: Attributes::check_metadata).
CREATE OR REPLACE FUNCTION acta._check_metadata(metadata jsonb, at_index bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    entries record;
BEGIN
    IF jsonb_typeof(metadata) <> 'object' THEN
        PERFORM acta._refuse_link('metadata', left(metadata::text, 80), 'is not a JSON object', at_index);
    END IF;
    SELECT count(*), sum(octet_length(e.key) + octet_length(e.value #>> '{}')) AS bytes,
           min(e.key) FILTER (WHERE e.key = '' OR jsonb_typeof(e.value) <> 'string') AS bad_key
    INTO entries FROM jsonb_each(metadata) e;
    IF entries.count > {MAX_METADATA} OR entries.bytes > {MAX_METADATA_BYTES} THEN
        PERFORM acta._refuse_link(
            'metadata', format('%s entries, %s bytes', entries.count, entries.bytes),
            'is more than the {MAX_METADATA} entries and {MAX_METADATA_BYTES} bytes allowed; move data to the payload',
            at_index);
    ELSIF entries.bad_key IS NOT NULL THEN
        PERFORM acta._refuse_link('metadata', entries.bad_key, 'needs a key and a string, both without NUL', at_index);
    END IF;
END $$;

-- Refuses the first job that costs more than one of its limits ever has room for (acta-core: QueueConfig::check_cost).
CREATE OR REPLACE FUNCTION acta._check_costs(limits jsonb, jobs acta.new_job[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acta._refuse_link('cost', bad.cost, format(
        'is more than the %s that the limit %s allows at once; raise its burst or its windows', bad.most, bad.name),
        bad.at)
    FROM (SELECT j.ordinality - 1 AS at, most, quota ->> 'name' COLLATE "C" AS name, j.attributes ->> 'cost' AS cost
          FROM unnest(jobs) WITH ORDINALITY j,
               unnest(ARRAY[acta._limit_key(limits, j.name, j.payload), acta._overall_key(limits)]) k,
               acta._quota(limits, k) quota, acta._capacity(quota) most
          WHERE j.attributes ? 'cost' AND (j.attributes -> 'cost')::bigint > most ORDER BY 1, 2, 3 LIMIT 1) bad;
END $$;

-- Registers job names. Nulls are skipped.
CREATE OR REPLACE FUNCTION acta._ensure_names(wanted text[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    missing text[] := ARRAY(
        SELECT DISTINCT w COLLATE "C" FROM unnest(wanted) w
        WHERE w IS NOT NULL AND NOT EXISTS (SELECT FROM acta.names k WHERE k.name = w) ORDER BY 1);
    inserted integer;
BEGIN
    INSERT INTO acta.names (name) SELECT unnest(missing) ON CONFLICT DO NOTHING;
    GET DIAGNOSTICS inserted = ROW_COUNT;
    -- A concurrent call may have registered one of them in a different case since the check.
    IF inserted < cardinality(missing) THEN
        PERFORM acta._check_name_case(wanted);
    END IF;
END $$;
