-- Queues and job definitions.

-- name: add_name
INSERT INTO acta_names (name) VALUES (?1)

-- name: add_namespace
INSERT INTO acta_namespaces (path, settings) VALUES (?1, '{}')

-- name: last_hold
SELECT job, at, kind, lane, fence, actor, reason, run_at, exception
FROM acta_events
WHERE ns = ?1 AND lane IS ?2 AND job IS NULL AND kind IN ('paused', 'resumed')
ORDER BY event DESC
LIMIT 1

-- name: name
SELECT number, name, definition FROM acta_names WHERE name = ?1

-- name: names
SELECT name FROM acta_names ORDER BY number

-- name: namespace
SELECT ns, path, settings, paused FROM acta_namespaces WHERE path = ?1

-- name: namespaces
SELECT ns, path, settings, paused FROM acta_namespaces n WHERE {IS_PRESENT} ORDER BY path

-- name: save_definition
UPDATE acta_names SET definition = ?2 WHERE number = ?1

-- name: save_namespace_paused
UPDATE acta_namespaces SET paused = ?2 WHERE ns = ?1

-- name: save_settings
UPDATE acta_namespaces SET settings = ?2 WHERE ns = ?1

-- name: policy
SELECT policy FROM acta_namespaces WHERE path = ?1

-- name: policies
SELECT lower(path), policy FROM acta_namespaces WHERE policy <> '{}'

-- name: save_policy
UPDATE acta_namespaces SET policy = ?2 WHERE path = ?1
