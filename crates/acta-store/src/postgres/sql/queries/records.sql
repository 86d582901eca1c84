-- Records.

-- name: records
SELECT kind, key, value, expires_at FROM acta.records WHERE kind = $1 AND expires_at > acta._now($2) ORDER BY key

-- name: first_records
SELECT kind, key, value, expires_at FROM acta.records
WHERE kind = $1 AND expires_at > acta._now($2) AND key >= $3 AND key < $4 ORDER BY key LIMIT $5 OFFSET $6

-- name: last_records
SELECT kind, key, value, expires_at FROM acta.records
WHERE kind = $1 AND expires_at > acta._now($2) AND key >= $3 AND key < $4 ORDER BY key DESC LIMIT $5 OFFSET $6

-- name: find_record
SELECT kind, key, value, expires_at FROM acta.records WHERE kind = $1 AND expires_at > acta._now($2) AND key = $3

-- name: find_records
SELECT r.kind, r.key, r.value, r.expires_at FROM unnest($1) WITH ORDINALITY i (key, nth) LEFT JOIN LATERAL (
    SELECT * FROM acta.records o WHERE o.kind = $2 AND o.key = i.key AND o.expires_at > acta._now($3) LIMIT 1) r ON true
ORDER BY i.nth

-- name: hold_records
-- A restart replaces a failure's record without the lock of `lock_records`.
SELECT r.kind, r.key, r.value, r.expires_at FROM unnest($3) i (key), LATERAL (
    SELECT * FROM acta.records o WHERE o.kind = $1 AND o.key = i.key AND o.expires_at > acta._now($2) FOR UPDATE) r

-- name: export_records
SELECT kind, key, value, expires_at FROM acta.records

-- name: put_record
INSERT INTO acta.records (kind, key, value, expires_at) VALUES ($1, $2, $3, $4)
ON CONFLICT (kind, key) DO UPDATE SET value = excluded.value, expires_at = excluded.expires_at

-- name: remove_expired_records
SELECT acta._remove_expired_records(acta._now($1))

-- name: lock_records
-- A row lock would not cover a record that does not exist yet.
SELECT acta._begin(true), pg_advisory_xact_lock({RECORD_LOCK}, k.hash)
FROM (SELECT DISTINCT hashtext(key) FROM unnest($1) key ORDER BY 1) k (hash)
