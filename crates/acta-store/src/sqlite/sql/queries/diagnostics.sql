-- Checks of the database itself.

-- name: integrity_check
PRAGMA integrity_check(20)

-- name: journal_mode
PRAGMA journal_mode

-- name: main_file
SELECT file FROM pragma_database_list WHERE name = 'main'

-- name: newest_version
SELECT max(version) FROM acta_migrations
