-- Job logs.

-- name: append_log
SELECT * FROM acta._append_log($1, $2, $3, $4, $5, $6, $7)

-- name: read_log
SELECT ends_at, chunk FROM acta.logs WHERE job = $1 AND ends_at > $2 ORDER BY ends_at

-- name: logged_jobs
SELECT j.id FROM acta.jobs j JOIN acta.namespaces n ON n.ns = j.ns
WHERE n.path = $1 AND j.job IN (SELECT job FROM acta.logs) ORDER BY j.job
