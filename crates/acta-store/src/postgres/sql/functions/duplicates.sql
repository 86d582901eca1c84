-- The deduplication keys of jobs that are being added.

-- Locks the jobs' keys, and returns how many of them are new. If that is their number, no job is a duplicate.
CREATE OR REPLACE FUNCTION acta._lock_keys(of_ns integer, jobs acta.new_job[], OUT new_keys integer)
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acta.keys AS k (ns, key, id, digest, state)
    SELECT of_ns, d.key, '', 0, 0
    FROM (SELECT DISTINCT j.dedup_key COLLATE "C" FROM unnest(jobs) j WHERE j.dedup_key IS NOT NULL ORDER BY 1) d (key)
    ON CONFLICT (ns, key) DO UPDATE SET digest = k.digest WHERE false;
    GET DIAGNOSTICS new_keys = ROW_COUNT;
END $$;

-- Null for each job that is to be created. For the others, the holder of its key or the new job (`twin`) that takes it.
CREATE OR REPLACE FUNCTION acta._duplicates(of_ns integer, jobs acta.new_job[], now_ms bigint) RETURNS acta.answered[]
LANGUAGE plpgsql AS $$
BEGIN
    RETURN ARRAY(
        WITH asked AS (
            SELECT j.ordinality AS nth, j.payload, j.dedup_key AS key, k.*,
                   j.dedup_key IS NULL
                   OR (k.id IS NULL AND j.ordinality = min(j.ordinality) OVER (PARTITION BY j.dedup_key)) AS is_new
            FROM unnest(jobs) WITH ORDINALITY j
            LEFT JOIN LATERAL (
                SELECT o.id, o.digest, CASE WHEN o.expires_at IS NOT NULL THEN o.state
                                            ELSE (SELECT s.state FROM acta.standing s WHERE s.job = o.job) END AS state
                FROM acta.keys o WHERE o.ns = of_ns AND o.key = j.dedup_key AND o.id <> '' AND o.digest <> {RELEASED}
                  AND (o.expires_at <= now_ms) IS NOT TRUE LIMIT 1) k ON true
        ), numbered AS (
            SELECT *, count(*) FILTER (WHERE is_new) OVER (ORDER BY nth) AS created FROM asked
        )
        SELECT CASE WHEN id IS NOT NULL THEN ROW(id, state, acta._digest(payload) <> digest, NULL)::acta.answered
                    WHEN NOT is_new THEN ROW(NULL, NULL, payload <> first_value(payload) OVER same_key,
                                             first_value(created) OVER same_key)::acta.answered END
        FROM numbered WINDOW same_key AS (PARTITION BY key ORDER BY nth) ORDER BY nth);
END $$;

-- The answers for all jobs of a call, from those for the created ones.
CREATE OR REPLACE FUNCTION acta._with_duplicates(created acta.added[], duplicates acta.answered[]) RETURNS acta.added[]
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    known acta.answered;
    nth integer := 0;
    answers acta.added[];
BEGIN
    FOREACH known IN ARRAY duplicates LOOP
        IF known IS NULL THEN
            nth := nth + 1;
            answers := answers || created[nth];
        ELSE
            answers := answers || ROW(coalesce(known.id, (created[known.twin]).id), false,
                                      coalesce(known.state, (created[known.twin]).state),
                                      known.payload_differs)::acta.added;
        END IF;
    END LOOP;
    RETURN answers;
END $$;

-- Gives new jobs the keys that acta._lock_keys has reserved.
CREATE OR REPLACE FUNCTION acta._assign_keys(of_ns integer, placed acta.placed[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    UPDATE acta.keys k SET id = p.id, job = p.job, digest = acta._digest(p.payload), state = p.state, expires_at = NULL
    FROM unnest(placed) p,
         LATERAL (SELECT o.ctid AS at FROM acta.keys o WHERE o.ns = of_ns AND o.key = p.dedup_key LIMIT 1) o
    WHERE p.dedup_key IS NOT NULL AND k.ctid = o.at;
END $$;
