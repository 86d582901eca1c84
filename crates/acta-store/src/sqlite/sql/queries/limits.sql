-- Concurrency and rate limits.

-- name: slots
SELECT s.job, j.id, s.limit_key FROM acta_standing s INDEXED BY acta_leases CROSS JOIN acta_jobs j ON j.job = s.job
WHERE s.ns = ?1 AND s.lease_expires_at IS NOT NULL

-- name: limit_key
-- Valid while the job is parked or held. Empty under the overall limit alone.
SELECT limit_key FROM acta_standing WHERE job = ?1 AND (ready_place IS NOT NULL OR lease_expires_at IS NOT NULL)

-- name: throttles
SELECT limit_key, until_us, interval_us FROM acta_throttles WHERE ns = ?1 AND until_us > ?2

-- name: save_throttle
INSERT OR REPLACE INTO acta_throttles (ns, limit_key, until_us, interval_us) VALUES (?1, ?2, ?3, ?4)

-- name: remove_throttles
DELETE FROM acta_throttles WHERE ns = ?1 AND until_us <= ?2

-- name: save_limit_key
UPDATE acta_standing SET limit_key = ?2 WHERE job = ?1

-- name: is_unparking
SELECT unparking FROM acta_namespaces WHERE ns = ?1

-- name: save_unparking
UPDATE acta_namespaces SET unparking = ?2 WHERE ns = ?1

-- name: unpark
UPDATE acta_standing SET limit_key = NULL
WHERE job IN (SELECT job FROM acta_standing INDEXED BY acta_parked
              WHERE ns = ?1 AND ready_place IS NOT NULL AND limit_key IS NOT NULL LIMIT ?2)

-- name: next_parked
-- Steps to the next pair of job name and limit key. A row comparison would walk over the rows of the current pair.
SELECT * FROM (SELECT name, limit_key FROM acta_standing INDEXED BY acta_parked
               WHERE ns = ?1 AND ready_place IS NOT NULL AND name = ?2 AND limit_key > ?3 ORDER BY limit_key LIMIT 1)
UNION ALL
SELECT * FROM (SELECT name, limit_key FROM acta_standing INDEXED BY acta_parked
               WHERE ns = ?1 AND ready_place IS NOT NULL AND name > ?2 AND limit_key IS NOT NULL
               ORDER BY name, limit_key LIMIT 1)

-- name: parked
SELECT {STATE} FROM acta_standing s INDEXED BY acta_parked
WHERE ns = ?1 AND ready_place IS NOT NULL AND name = ?2 AND limit_key = ?3 AND (expires_by IS NULL OR expires_by > ?4)
ORDER BY priority DESC, ready_place LIMIT ?5

-- name: next_parked_name
SELECT name FROM acta_standing INDEXED BY acta_parked
WHERE ns = ?1 AND ready_place IS NOT NULL AND name > ?2 AND limit_key IS NOT NULL ORDER BY name LIMIT 1

-- name: next_parked_key
SELECT limit_key FROM acta_standing INDEXED BY acta_parked
WHERE ns = ?1 AND ready_place IS NOT NULL AND name = ?2 AND limit_key >= ?3 ORDER BY limit_key LIMIT 1

-- name: next_parked_job
SELECT {STATE} FROM acta_standing s INDEXED BY acta_parked
WHERE ns = ?1 AND name = ?2 AND limit_key = ?3 AND priority = ?4 AND ready_place > ?5
  AND (expires_by IS NULL OR expires_by > ?6)
ORDER BY ready_place LIMIT 1

-- name: unpark_job
UPDATE acta_standing SET limit_key = NULL WHERE job = ?1 AND limit_key IS NOT NULL
