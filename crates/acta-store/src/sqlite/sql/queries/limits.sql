-- Concurrency and rate limits.

-- name: holders
SELECT job FROM acta_standing INDEXED BY acta_leases WHERE ns = ?1 AND lease_expires_at IS NOT NULL

-- name: throttles
SELECT limit_key, until_us, interval_us FROM acta_throttles WHERE ns = ?1 AND until_us > ?2

-- name: save_throttle
INSERT OR REPLACE INTO acta_throttles (ns, limit_key, until_us, interval_us) VALUES (?1, ?2, ?3, ?4)

-- name: remove_throttles
DELETE FROM acta_throttles WHERE ns = ?1 AND until_us <= ?2

-- name: park
UPDATE acta_standing SET limit_key = ?2 WHERE job = ?1

-- name: unpark_all
UPDATE acta_standing INDEXED BY acta_status SET limit_key = NULL
WHERE ns = (SELECT ns FROM acta_namespaces WHERE path = ?1) AND limit_key IS NOT NULL

-- name: next_parked
-- Steps to the next pair of job name and limit key. A row comparison would walk over the rows of the current pair.
SELECT * FROM (SELECT name, limit_key FROM acta_standing INDEXED BY acta_parked
               WHERE ns = ?1 AND ready_place IS NOT NULL AND name = ?2 AND limit_key > ?3 ORDER BY limit_key LIMIT 1)
UNION ALL
SELECT * FROM (SELECT name, limit_key FROM acta_standing INDEXED BY acta_parked
               WHERE ns = ?1 AND ready_place IS NOT NULL AND name > ?2 AND limit_key IS NOT NULL ORDER BY name, limit_key LIMIT 1)

-- name: parked
SELECT job FROM acta_standing INDEXED BY acta_parked
WHERE ns = ?1 AND ready_place IS NOT NULL AND name = ?2 AND limit_key = ?3 AND (expires_by IS NULL OR expires_by > ?4)
ORDER BY priority DESC, ready_place LIMIT ?5
