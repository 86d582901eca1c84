-- Names that build.rs substitutes for {NAME} in the queries.

-- The columns of a row `s` of acta_standing that the codec reads.
\set STATE s.job, s.state, s.place, s.priority, coalesce(s.head_of, s.blocked_in), s.flags, s.attempts,
    s.max_attempts, s.fence, s.lost_leases, s.run_at, s.expires_at, s.wait_until, s.lease_expires_at, s.claimed_by,
    s.claimed_at, s.finished_at, s.retention_ms, s.prune_at, s.settled, s.settled_run_at

-- A deleted queue keeps its row, under the path `/<ns>`, until its data is purged. Valid paths sort after that.
\set IS_DELETED (n.path < '0')
\set IS_PRESENT (n.path >= '0')

-- A condition on a row of acta_jobs. Damaged attributes must not fail the statement.
\set HAS_DEPENDENCIES (CASE WHEN json_valid(attributes) THEN json_type(attributes, '$.after') END = 'array')

-- The status of a link to the job with the row `s` of acta_standing.
\set LINK_STATUS (CASE WHEN s.state >= 6 THEN s.state WHEN s.state IS NULL THEN 9 ELSE 0 END)
-- Joins the job `j` with the id `w.id` in a queue that is present, and its state `s`.
\set JOIN_SOURCE LEFT JOIN acta_jobs j ON j.job = coalesce((SELECT o.job FROM acta_jobs o
        WHERE o.job = w.number AND o.id = w.id), (SELECT o.job FROM acta_jobs o WHERE o.is_foreign = 1 AND o.id = w.id))
    AND EXISTS (SELECT 1 FROM acta_namespaces n WHERE n.ns = j.ns AND {IS_PRESENT})
    LEFT JOIN acta_standing s ON s.job = j.job
