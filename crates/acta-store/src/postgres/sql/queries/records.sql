-- Records.

-- name: records
SELECT kind, key, value, expires_at FROM acta.records WHERE kind = $1 AND expires_at > acta._now($2) ORDER BY key

-- name: first_records
SELECT kind, key, value, expires_at FROM acta.records
WHERE kind = $1 AND expires_at > acta._now($2) AND key >= $3 AND key < $4 ORDER BY key LIMIT $5

-- name: last_records
SELECT kind, key, value, expires_at FROM acta.records
WHERE kind = $1 AND expires_at > acta._now($2) AND key >= $3 AND key < $4 ORDER BY key DESC LIMIT $5

-- name: find_record
SELECT kind, key, value, expires_at FROM acta.records WHERE kind = $1 AND expires_at > acta._now($2) AND key = $3

-- name: hold_record
-- A restart replaces a failure's record without the lock of `lock_record`.
SELECT kind, key, value, expires_at FROM acta.records WHERE kind = $1 AND expires_at > acta._now($2) AND key = $3
FOR UPDATE

-- name: export_records
SELECT kind, key, value, expires_at FROM acta.records

-- name: put_record
INSERT INTO acta.records (kind, key, value, expires_at) VALUES ($1, $2, $3, $4)
ON CONFLICT (kind, key) DO UPDATE SET value = excluded.value, expires_at = excluded.expires_at

-- name: remove_expired_records
SELECT acta._remove_expired_records(acta._now($1))

-- name: lock_record
-- A row lock would not cover a record that does not exist yet.
SELECT acta._begin(true), pg_advisory_xact_lock({RECORD_LOCK}, hashtext($1))
