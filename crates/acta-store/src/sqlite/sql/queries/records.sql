-- Records.

-- name: records
SELECT kind, key, value, expires_at FROM acta_records WHERE kind = ?1 AND expires_at > ?2 ORDER BY key

-- name: first_records
SELECT kind, key, value, expires_at FROM acta_records
WHERE kind = ?1 AND expires_at > ?2 AND key >= ?3 AND key < ?4 ORDER BY key LIMIT ?5 OFFSET ?6

-- name: last_records
SELECT kind, key, value, expires_at FROM acta_records
WHERE kind = ?1 AND expires_at > ?2 AND key >= ?3 AND key < ?4 ORDER BY key DESC LIMIT ?5 OFFSET ?6

-- name: find_record
SELECT kind, key, value, expires_at FROM acta_records WHERE kind = ?1 AND expires_at > ?2 AND key = ?3

-- name: export_records
SELECT kind, key, value, expires_at FROM acta_records

-- name: put_record
INSERT INTO acta_records (kind, key, value, expires_at) VALUES (?1, ?2, ?3, ?4)
ON CONFLICT (kind, key) DO UPDATE SET value = excluded.value, expires_at = excluded.expires_at

-- name: remove_expired_records
DELETE FROM acta_records WHERE rowid IN (SELECT rowid FROM acta_records WHERE expires_at <= ?1 LIMIT 100)
