-- Checks of the database itself.

-- name: integrity_check
PRAGMA integrity_check(20)

-- name: journal_mode
PRAGMA journal_mode

-- name: main_file
SELECT file FROM pragma_database_list WHERE name = 'main'

-- name: live_workers
SELECT robot || ' on ' || host || ', pid ' || pid FROM acta_workers WHERE seen_at > ?1 ORDER BY 1

-- name: unlinked
-- Counts the jobs that have fewer links than dependencies or awaited children, and names one.
SELECT count(DISTINCT j.job), min(j.id) FROM (
    SELECT job, 0 AS is_child, json_array_length(attributes, '$.after') AS wanted
    FROM acta_jobs WHERE {HAS_DEPENDENCIES}
    UNION ALL
    SELECT job, 1, max(value ->> 'children') FROM acta_steps WHERE name GLOB 'acta.spawn:*' GROUP BY job) w
CROSS JOIN acta_jobs j ON j.job = w.job CROSS JOIN acta_namespaces n ON n.ns = j.ns
WHERE {IS_PRESENT} AND w.wanted > (SELECT count(*) FROM acta_links l WHERE l.job = w.job AND l.is_child = w.is_child)

-- name: schema_objects
SELECT s.type || ' ' || s.name,
       coalesce((SELECT group_concat(name || ' ' || type) FROM pragma_table_xinfo(s.name)),
                (SELECT group_concat(name) FROM pragma_index_info(s.name)), ''), s.sql
FROM sqlite_schema s WHERE s.sql IS NOT NULL AND s.name LIKE 'acta%'
