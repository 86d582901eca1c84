-- Checks of the database itself.

-- name: integrity_check
PRAGMA integrity_check(20)

-- name: journal_mode
PRAGMA journal_mode

-- name: main_file
SELECT file FROM pragma_database_list WHERE name = 'main'

-- name: live_workers
SELECT robot || ' on ' || host || ', pid ' || pid FROM acta_workers WHERE seen_at > ?1 ORDER BY 1

-- name: schema_objects
SELECT s.type || ' ' || s.name,
       coalesce((SELECT group_concat(name || ' ' || type) FROM pragma_table_xinfo(s.name)),
                (SELECT group_concat(name) FROM pragma_index_info(s.name)), ''), s.sql
FROM sqlite_schema s WHERE s.sql IS NOT NULL AND s.name LIKE 'acta%'
