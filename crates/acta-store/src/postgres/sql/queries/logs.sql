-- Job logs.

-- name: log_length
SELECT coalesce(max(ends_at), 0) FROM acta.logs WHERE job = (SELECT l.job FROM {LOCATED} WHERE l.path IS NOT NULL)

-- name: append_log
INSERT INTO acta.logs (job, ends_at, chunk) VALUES ($1, $2, $3)

-- name: read_log
SELECT ends_at, chunk FROM acta.logs WHERE job = $1 AND ends_at > $2 ORDER BY ends_at

-- name: logged_jobs
SELECT j.id FROM acta.jobs j JOIN acta.namespaces n ON n.ns = j.ns
WHERE n.path = $1 AND j.job IN (SELECT job FROM acta.logs) ORDER BY j.job

-- name: lock_log
-- Serialises appends, and keeps the job from being pruned meanwhile.
SELECT job FROM acta.jobs WHERE job = (SELECT l.job FROM {LOCATED} WHERE l.path IS NOT NULL) FOR UPDATE
