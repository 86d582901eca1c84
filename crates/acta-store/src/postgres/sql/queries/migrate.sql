-- Migrations. Names in lower case and braces are filled in at run time. These statements run against the schemas of
-- other releases, so they call none of the ledger's functions.

-- name: format
SELECT format, oldest_format FROM acta.ledger

-- name: is_migrating
SELECT EXISTS (SELECT FROM acta.migration_steps WHERE version > (SELECT max(m.version) FROM acta.migrations m))

-- name: schema_outline
SELECT to_regclass('acta.migrations') IS NOT NULL, to_regclass('acta.jobs') IS NOT NULL,
       current_setting('server_encoding'), to_regclass('acta.migration_steps') IS NOT NULL

-- name: migration_history
SELECT version, name FROM acta.migrations ORDER BY version

-- name: migration_state
-- One statement, because the last step of a migration changes all three tables.
SELECT g.format, g.oldest_format, h.versions, h.names, s.versions, s.steps, h.created_at
FROM acta.ledger g,
     (SELECT array_agg(version ORDER BY version) AS versions, array_agg(name ORDER BY version) AS names,
             min(applied_at) FILTER (WHERE version = 1) AS created_at
      FROM acta.migrations) h,
     (SELECT array_agg(version) AS versions, array_agg(step) AS steps FROM acta.migration_steps WHERE is_done) s

-- name: created_at
SELECT applied_at FROM acta.migrations WHERE version = 1

-- name: live_processes
SELECT kind, key, value, expires_at FROM acta.records
WHERE kind = $1 AND expires_at > extract(epoch FROM clock_timestamp()) * 1000

-- name: live_workers
SELECT robot || ' on ' || host || ', pid ' || pid FROM acta.workers
WHERE seen_at > extract(epoch FROM clock_timestamp()) * 1000 - $1 ORDER BY 1

-- name: begin_migration
-- The role's timeouts are meant for ordinary calls.
BEGIN ISOLATION LEVEL READ COMMITTED;
SELECT count(set_config(name, '0', true)) FROM pg_catalog.pg_settings
WHERE name IN ('statement_timeout', 'transaction_timeout', 'idle_in_transaction_session_timeout');

-- name: session_timeouts
SELECT string_agg('-c' || name || '=0', ' ') FROM pg_catalog.pg_settings
WHERE name IN ('statement_timeout', 'transaction_timeout', 'lock_timeout', 'idle_session_timeout') AND reset_val <> '0'

-- name: try_migration_lock
SELECT pg_try_advisory_xact_lock({LEDGER_LOCK}, 0)

-- name: take_migration_lock
-- Waiting for it would deadlock with the other migration's index build, which waits for every older transaction.
DO $$
BEGIN
    IF NOT pg_try_advisory_{scope}lock({LEDGER_LOCK}, 0) THEN
        RAISE 'another migration is running';
    END IF;
END $$;

-- name: check_unfinished
-- Part of every step, in case another migration has overtaken this one.
DO $$
BEGIN
    IF EXISTS (SELECT FROM acta.migrations WHERE version >= {version}) THEN
        RAISE 'another migration has finished';
    END IF;
END $$;

-- name: check_unchanged
DO $$
BEGIN
    IF (SELECT max(version) FROM acta.migrations) <> {version}
       OR (SELECT count(*) FROM acta.migration_steps WHERE is_done) <> {steps} THEN
        RAISE 'the ledger has changed since this script was printed; print it again';
    END IF;
END $$;

-- name: try_step_lock
-- The server finishes a step even if its client is killed.
SELECT pg_try_advisory_xact_lock({LEDGER_LOCK}, 5)

-- name: take_step_lock
SET LOCAL lock_timeout = '3s';
SELECT pg_advisory_xact_lock({LEDGER_LOCK}, 5);

-- name: exclude_own_writers
-- Those that change existing jobs. An application's enqueue only adds some.
SELECT pg_advisory_xact_lock({LEDGER_LOCK}, 1)

-- name: exclude_writers
-- They lock tables in their own order, and would deadlock with DDL. Applications come first, so that workers go on
-- meanwhile.
SET LOCAL lock_timeout = {wait_ms};
SELECT pg_advisory_xact_lock({LEDGER_LOCK}, 2);
SET LOCAL lock_timeout = 200;
SELECT pg_advisory_xact_lock({LEDGER_LOCK}, 1);
SET LOCAL lock_timeout = 100;

-- name: lock_tables
DO $$
DECLARE
    entry regclass;
BEGIN
    FOR entry IN
        SELECT c.oid FROM pg_catalog.pg_class c
        WHERE c.relnamespace = to_regnamespace('acta') AND c.relkind = 'r' AND pg_has_role(c.relowner, 'USAGE')
        ORDER BY c.oid
    LOOP
        EXECUTE format('LOCK TABLE %s IN {mode} MODE', entry);
    END LOOP;
END $$;

-- name: lock_holders
-- The transactions that keep a step from its locks: of the ledger's own writers if $1, or else of all that use its
-- tables.
SELECT DISTINCT l.virtualtransaction,
       coalesce('process ' || l.pid || coalesce(' (' || nullif(a.application_name, '') || ')', ''),
                'a prepared transaction')
FROM pg_catalog.pg_locks l LEFT JOIN pg_catalog.pg_stat_activity a USING (pid)
WHERE l.granted AND l.pid IS DISTINCT FROM pg_backend_pid()
  AND l.database = (SELECT d.oid FROM pg_catalog.pg_database d WHERE d.datname = current_database())
  AND (l.locktype = 'advisory' AND l.classid = {LEDGER_LOCK} AND l.objsubid = 2
       AND (l.objid = 1 OR l.objid = 2 AND NOT $1)
       OR NOT $1 AND l.relation IN (
           SELECT c.oid FROM pg_catalog.pg_class c WHERE c.relnamespace = to_regnamespace('acta')))
ORDER BY 2

-- name: index_state
-- Whether the index is valid, or null if it is missing; and, while it is being built, how far that is.
SELECT i.indisvalid, (
    SELECT CASE WHEN p.current_locker_pid <> 0 THEN 'waiting for the transaction of process ' || p.current_locker_pid
                WHEN p.tuples_total > 0 THEN p.phase || ', ' || 100 * p.tuples_done / p.tuples_total || '%'
                WHEN p.blocks_total > 0 THEN p.phase || ', ' || 100 * p.blocks_done / p.blocks_total || '%'
                ELSE p.phase END
    FROM pg_catalog.pg_stat_progress_create_index p
    WHERE p.index_relid = i.indexrelid AND p.datname = current_database() LIMIT 1)
FROM (SELECT) one LEFT JOIN pg_catalog.pg_index i ON i.indexrelid = to_regclass('acta.{index}')

-- name: rewrite
-- Functions find rows by their physical address, so no other writer may be changing jobs during a batch.
DO $rewrite$
DECLARE
    low bigint;
    high bigint;
    batch bigint;
BEGIN
    LOOP
        PERFORM set_config('lock_timeout', '{wait_ms}', true), pg_advisory_xact_lock({LEDGER_LOCK}, 1);
        IF EXISTS (SELECT FROM acta.migrations m WHERE m.version = {version}) THEN
            RAISE 'another migration has finished';
        END IF;
        low := coalesce((
            SELECT s.position FROM acta.migration_steps s WHERE (s.version, s.step) = ({version}, '{step}')), -1);
        EXECUTE 'SELECT coalesce(max({key}), $1), count(*) '
                'FROM (SELECT {key} FROM acta.{table} WHERE {key} > $1 ORDER BY {key} LIMIT {rows}) k'
        INTO high, batch USING low;
        EXECUTE $sql${sql}$sql$ USING low, high;
        INSERT INTO acta.migration_steps (version, step, position, is_done)
        VALUES ({version}, '{step}', high, batch < {rows})
        ON CONFLICT (version, step) DO UPDATE SET position = excluded.position, is_done = excluded.is_done;
        EXIT WHEN batch < {rows} OR NOT {repeats};
        COMMIT;
        PERFORM pg_sleep(0.05);
    END LOOP;
END $rewrite$;

-- name: rewrite_state
SELECT s.is_done, coalesce((100 * (s.position - k.low)::numeric / nullif(k.high - k.low, 0))::integer, 100)
FROM acta.migration_steps s, (SELECT min({key}) AS low, max({key}) AS high FROM acta.{table}) k
WHERE (s.version, s.step) = ({version}, '{step}')

-- name: note_functions
-- Precedes the installation of a release's functions, which gives each of them a new row version.
SELECT set_config('acta.earlier_functions',
                  coalesce(array_agg(concat(p.oid, ' ', p.xmin, p.ctid)), '{}')::text, true) IS NULL
FROM pg_catalog.pg_proc p WHERE p.pronamespace = 'acta'::regnamespace;

-- name: retire_functions
-- Follows that installation. The functions that it has not written belong to earlier releases: they are marked,
-- and dropped by the first migration after those releases have ceased to be admitted.
DO $$
DECLARE
    entry record;
BEGIN
    FOR entry IN
        WITH functions AS (
            SELECT p.*,
                   concat(p.oid, ' ', p.xmin, p.ctid) <> ALL (current_setting('acta.earlier_functions')::text[])
                       AS is_current
            FROM pg_catalog.pg_proc p WHERE p.pronamespace = 'acta'::regnamespace)
        SELECT p.oid, p.oid::regprocedure AS signature, p.is_current,
               substring(obj_description(p.oid, 'pg_proc')
                         FROM '^Not used from format ([0-9]+) on\.$')::integer AS unused_from,
               -- A successor with further optional parameters takes the same calls, which would then be ambiguous.
               EXISTS (SELECT FROM functions n
                       WHERE n.proname = p.proname AND n.is_current AND n.pronargs - n.pronargdefaults <= p.pronargs
                         AND starts_with(n.proargtypes::text || ' ', ltrim(p.proargtypes::text || ' '))
               ) AS has_successor
        FROM functions p
    LOOP
        IF entry.is_current THEN
            IF entry.unused_from IS NOT NULL THEN
                EXECUTE format('COMMENT ON FUNCTION %s IS NULL', entry.signature);
            END IF;
        ELSIF entry.unused_from <= (SELECT g.oldest_format FROM acta.ledger g) THEN
            EXECUTE format('DROP FUNCTION %s', entry.signature);
        ELSE
            EXECUTE format('COMMENT ON FUNCTION %s IS %L', entry.signature,
                           'Not used from format ' || coalesce(entry.unused_from, {format}) || ' on.');
            IF entry.has_successor THEN
                -- Calls in progress still need it.
                EXECUTE format('ALTER FUNCTION %s RENAME TO %I', entry.signature, '_retired_' || entry.oid);
            END IF;
        END IF;
    END LOOP;
END $$;
