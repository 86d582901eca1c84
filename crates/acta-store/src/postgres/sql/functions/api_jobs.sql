-- The public SQL API, in the files api_*. Names that start with an underscore are internal and may change in any
-- release; the others are stable. They validate their input and delegate to the internal ones.
--
-- This file reads jobs.

CREATE OR REPLACE FUNCTION acta._state_name(state smallint) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT ('{blocked,ready,scheduled,claimed,running,waiting,succeeded,failed,cancelled}'::text[])[state + 1]
$$;

CREATE OR REPLACE FUNCTION acta.job(job_id text)
RETURNS TABLE (
    id text, queue text, state text, name text, lane text, priority integer, payload json, attempts integer,
    max_attempts integer, retryable boolean, fence bigint, lost_leases integer, claimed_by text, key text,
    dedup_key text, paused boolean, cancel_requested boolean, progress text, waits_for text, wait_until timestamptz,
    created_at timestamptz, run_at timestamptz, expires_at timestamptz, claimed_at timestamptz, started_at timestamptz,
    lease_expires_at timestamptz, finished_at timestamptz, output json, exception json
)
LANGUAGE plpgsql STABLE
SET search_path = acta, pg_temp AS $$
#variable_conflict use_column
DECLARE
    at_row bigint;
BEGIN
    SELECT j.job INTO at_row FROM jobs j WHERE j.job = _row_of(job_id) AND j.id = job_id;
    IF at_row IS NULL THEN
        SELECT j.job INTO at_row FROM jobs j WHERE j.is_foreign AND j.id = job_id;
    END IF;
    RETURN QUERY
    SELECT w.id, n.path, _state_name(w.state), w.name, w.lane, w.priority::integer, w.payload::json, w.attempts,
           w.max_attempts, w.flags & {NOT_RETRYABLE} = 0, w.fence, w.lost_leases, w.claimed_by, w.key, w.dedup_key,
           w.flags & {PAUSED} <> 0, w.flags & {CANCEL_REQUESTED} <> 0, w.progress, w.wait,
           _instant(CASE WHEN w.state = {WAITING} THEN w.wait_until END),
           _instant(w.created_at), _instant(w.run_at), _instant(w.expires_at), _instant(w.claimed_at),
           _instant(w.started_at), _instant(w.lease_expires_at), _instant(w.finished_at),
           w.output::json, w.exception::json
    FROM whole w JOIN namespaces n ON n.ns = w.ns WHERE w.job = at_row AND n.path >= {FIRST_PATH};
END $$;
COMMENT ON FUNCTION acta.job(text)
IS 'Returns one job, or no row if it does not exist.';
