-- Checks of the database itself.

-- name: drifted
-- Counts inconsistent jobs: `due_at` is wrong, or the lease or finish time does not match the state.
SELECT count(*) FROM acta.standing s
WHERE s.due_at IS DISTINCT FROM
      least(CASE s.state WHEN {SCHEDULED} THEN s.run_at WHEN {WAITING} THEN s.wait_until ELSE s.lease_expires_at END,
            CASE WHEN s.fence = 0 AND s.state < {SUCCEEDED} THEN s.expires_at END)
   OR (s.lease_expires_at IS NULL) = (s.state IN ({CLAIMED}, {RUNNING})) OR (s.finished_at IS NULL) = (s.state >= {SUCCEEDED})

-- name: examine
SELECT current_setting('server_version_num')::integer, current_setting('synchronous_commit'), current_setting('fsync'),
       coalesce((SELECT max(extract(epoch FROM clock_timestamp() - a.xact_start))::bigint
                 FROM pg_stat_activity a
                 WHERE a.datname = current_database() AND a.backend_type = 'client backend'), 0),
       current_setting('autovacuum')::boolean AND current_setting('track_counts')::boolean

-- name: needs_repair
SELECT EXISTS (SELECT FROM acta._lagging_sequences()) OR EXISTS (SELECT FROM acta._stranded())
    OR EXISTS (SELECT FROM acta.standing s JOIN acta.lines l USING (ns, name, priority) WHERE {IS_FRESH} AND s.place < l.floor)

-- name: schema_objects
-- Described in a form that is the same on every server version.
SELECT format('%s %s (%s)', CASE c.relkind WHEN 'v' THEN 'view' ELSE 'table' END, c.relname,
              string_agg(a.attname || ' ' || t.typname, ', ' ORDER BY a.attname))
FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 JOIN pg_type t ON t.oid = a.atttypid
WHERE c.relnamespace = 'acta'::regnamespace AND c.relkind IN ('r', 'v')
GROUP BY c.relkind, c.relname
UNION ALL
SELECT format('%s %s (%s)', CASE WHEN i.indisunique THEN 'unique index' ELSE 'index' END, c.relname,
              (SELECT string_agg(a.attname, ', ' ORDER BY array_position(i.indkey::smallint[], a.attnum))
               FROM pg_attribute a WHERE a.attrelid = i.indrelid AND a.attnum = ANY (i.indkey)))
FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid WHERE c.relnamespace = 'acta'::regnamespace AND i.indisvalid
UNION ALL
SELECT 'function ' || proname FROM pg_proc WHERE pronamespace = 'acta'::regnamespace

-- name: try_write
SELECT acta._try_write($1)
