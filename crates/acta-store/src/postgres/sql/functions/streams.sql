-- The streams of jobs (acta-core: rules::stream).

-- Appends chunks to the stream of a claimed job, unless its claim has written this batch already. Each reset among them
-- deletes what it makes void.
CREATE OR REPLACE FUNCTION acta._append_stream(
    queue text, at_row bigint, public_id text, given_fence bigint, robot text, of_batch integer, given_root text,
    chunks acta.chunk[], OUT fault text, OUT state smallint, OUT fence bigint, OUT holder text, OUT root text
)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    space constant namespaces := _open(queue);
    of_job constant bigint := (SELECT j.job FROM _find(space.ns, at_row, public_id) j);
    last record;
    new_total bigint;
    family_end bigint;
    void tid[];
BEGIN
    -- The same lock as a report's. Only a held row: a blocked one belongs to the transaction that has its lane.
    PERFORM FROM standing s WHERE s.job = of_job AND {IS_HELD} FOR NO KEY UPDATE;
    SELECT coalesce(_fence_fault(s.fence, s.claimed_by, given_fence, robot), CASE WHEN NOT {IS_HELD} THEN 'lost' END),
           s.state, s.fence, s.claimed_by
    INTO fault, state, fence, holder FROM (SELECT) one LEFT JOIN standing s ON s.job = of_job;
    IF fault IS NOT NULL THEN
        RETURN;
    END IF;
    SELECT t.root, t.fence, t.batch, t.total, t.kind, t.step INTO last
    FROM streams t WHERE t.job = of_job ORDER BY t.number DESC LIMIT 1;
    root := last.root;
    IF root IS NULL THEN
        SELECT coalesce(_attributes(j.attributes) ->> 'stream', given_root) INTO root FROM jobs j WHERE j.job = of_job;
        IF root IS NULL THEN
            fault := 'unopened';
            RETURN;
        END IF;
        PERFORM _save_attribute(of_job, 'stream', to_jsonb(root));
    END IF;
    IF cardinality(chunks) = 0 OR (last.fence = fence AND last.batch >= of_batch) THEN
        RETURN;
    END IF;

    -- Held until the commit, so that a family's numbers become visible in their order.
    PERFORM pg_advisory_xact_lock({STREAM_LOCK}, hashtext(root));
    family_end := greatest((SELECT max(t.number) FROM streams t WHERE t.root = _append_stream.root), _now(NULL) * 1000);
    new_total := coalesce(last.total, 0) + (SELECT sum(c.size) FROM unnest(chunks) c);
    IF (chunks[1]).kind = {RESET_CHUNK} THEN
        SELECT array_agg(t.ctid), new_total - coalesce(sum(t.size), 0) INTO void, new_total
        FROM (SELECT r.step, r.body::bigint AS first FROM unnest(chunks) r WHERE r.kind = {RESET_CHUNK} OFFSET 0) r
        JOIN streams t ON t.job = of_job AND t.number >= r.first AND t.step = r.step AND t.kind <> {RESET_CHUNK};
    END IF;
    IF new_total > {MAX_STREAM_BYTES} THEN
        fault := 'full';
        RETURN;
    ELSIF void IS NOT NULL THEN
        DELETE FROM streams t WHERE t.ctid = ANY (void);
    END IF;
    INSERT INTO streams (job, number, fence, total, batch, count, size, kind, is_landmark, root, id, step, body)
    SELECT of_job, family_end + sum(c.count) OVER in_order, _append_stream.fence, new_total, of_batch, c.count, c.size,
           c.kind,
           c.kind <> {RESET_CHUNK} AND (
               c.kind = {EVENTS_CHUNK} AND lag(c.kind, 1, last.kind) OVER in_order = {EVENTS_CHUNK}
               AND lag(c.step, 1, last.step) OVER in_order = c.step) IS NOT TRUE,
           _append_stream.root, public_id, c.step, c.body
    FROM unnest(chunks) WITH ORDINALITY c (kind, step, count, size, body, position)
    WINDOW in_order AS (ORDER BY c.position);
END $$;
