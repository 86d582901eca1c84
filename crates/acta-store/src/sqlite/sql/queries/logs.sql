-- Job logs.

-- name: log_length
SELECT coalesce(max(ends_at), 0) FROM acta_logs WHERE job = ?1

-- name: append_log
INSERT INTO acta_logs (job, ends_at, chunk) VALUES (?1, ?2, ?3)

-- name: read_log
SELECT ends_at, chunk FROM acta_logs WHERE job = ?1 AND ends_at > ?2 ORDER BY ends_at

-- name: logged_jobs
SELECT j.id FROM acta_jobs j JOIN acta_namespaces n ON n.ns = j.ns
WHERE n.path = ?1 AND j.job IN (SELECT job FROM acta_logs) ORDER BY j.job
