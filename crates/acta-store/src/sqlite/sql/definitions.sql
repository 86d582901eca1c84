-- Names that build.rs substitutes for {NAME} in the queries.

-- The columns of a row `s` of acta_standing that the codec reads.
\set STATE s.job, s.state, s.place, s.priority, coalesce(s.head_of, s.blocked_in), s.flags, s.attempts, s.max_attempts, s.fence, s.lost_leases, s.run_at, s.expires_at, s.wait_until, s.lease_expires_at, s.claimed_by, s.claimed_at, s.finished_at, s.retention_ms, s.prune_at, s.settled, s.settled_run_at

-- A deleted queue keeps its row, under the path `/<ns>`, until its data is purged. Valid paths sort after that.
\set IS_DELETED (n.path < '0')
\set IS_PRESENT (n.path >= '0')
