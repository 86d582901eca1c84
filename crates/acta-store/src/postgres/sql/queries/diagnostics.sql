-- Checks of the database itself.

-- name: drifted
-- Jobs that contradict themselves: not found at the instant at which time changes something, or with a lease or an end that does not go
-- with their state.
SELECT count(*) FROM acta.standing s
WHERE s.due_at IS DISTINCT FROM
      least(CASE s.state WHEN {SCHEDULED} THEN s.run_at WHEN {WAITING} THEN s.wait_until ELSE s.lease_expires_at END,
            CASE WHEN s.fence = 0 AND s.state < {SUCCEEDED} THEN s.expires_at END)
   OR (s.lease_expires_at IS NULL) = (s.state IN ({CLAIMED}, {RUNNING})) OR (s.finished_at IS NULL) = (s.state >= {SUCCEEDED})

-- name: examine
SELECT current_setting('server_version_num')::integer, current_setting('synchronous_commit'), current_setting('fsync'),
       coalesce((SELECT max(extract(epoch FROM clock_timestamp() - a.xact_start))::bigint
                 FROM pg_stat_activity a
                 WHERE a.datname = current_database() AND a.backend_type = 'client backend'), 0)
