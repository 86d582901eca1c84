-- The index of metadata. A search checks the jobs that it finds here, so digests may collide.

CREATE OR REPLACE FUNCTION acta._metadata_digest(of_ns integer, is_child boolean, key text, value text) RETURNS bigint
LANGUAGE sql STABLE AS $$ SELECT acta._digest(concat_ws(' ', of_ns, is_child::text, octet_length(key), key, value)) $$;

CREATE OR REPLACE FUNCTION acta._index_metadata(of_jobs bigint[]) RETURNS void
LANGUAGE plpgsql STRICT {INDEX_PLANS} AS $$
BEGIN
    INSERT INTO metadata (digest, job)
    SELECT _metadata_digest(j.ns, a ? 'parent', m.key, m.value), j.job
    FROM jobs j, _attributes(j.attributes) a,
         jsonb_each_text(CASE jsonb_typeof(a -> 'metadata') WHEN 'object' THEN a -> 'metadata' END) m
    WHERE j.job = ANY (of_jobs)
    ON CONFLICT DO NOTHING;
END $$;
