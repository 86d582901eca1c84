-- Job logs.

-- Appends a chunk to a job's log, unless that has more than `most` bytes. `length` is that before the call.
--
-- With `of_queue`, the job must be in that queue, and the claimant's claim must be its latest (acta-core:
-- Found::check_latest_claim).
CREATE OR REPLACE FUNCTION acta._append_log(number bigint, public_id text, chunk text, most bigint, of_queue text,
                                            given_fence bigint, robot text)
RETURNS TABLE (fault text, state smallint, fence bigint, holder text, length bigint)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    located record;
BEGIN
    SELECT l.path, l.job INTO located FROM {LOCATED};
    -- The lock puts appends in order, and keeps the job from being pruned meanwhile.
    PERFORM FROM jobs j WHERE j.job = located.job AND located.path = coalesce(of_queue, located.path) FOR UPDATE;
    IF NOT FOUND THEN
        fault := 'missing';
    ELSIF of_queue IS NOT NULL THEN
        SELECT s.state, s.fence, s.claimed_by INTO state, fence, holder FROM standing s WHERE s.job = located.job;
        IF given_fence IS DISTINCT FROM fence OR (robot IS NOT NULL AND robot IS DISTINCT FROM holder) THEN
            fault := 'lost';
        END IF;
    END IF;
    IF fault IS NULL THEN
        SELECT coalesce(max(l.ends_at), 0) INTO length FROM logs l WHERE l.job = located.job;
        IF length <= most AND chunk <> '' THEN
            INSERT INTO logs (job, ends_at, chunk)
            VALUES (located.job, length + octet_length(convert_to(chunk, 'UTF8')), chunk);
        END IF;
    END IF;
    RETURN NEXT;
END $$;
