-- Uploads and attachments.

-- name: lock_files
-- Keeps a copy from closing the ledger meanwhile. A row lock would not cover a file that does not exist yet.
SELECT acta._lock_ledger(true), pg_advisory_xact_lock({RECORD_LOCK}, hashtext($1))

-- name: lock_holder
-- Keeps the job from being claimed or pruned, and serialises the results of its claim.
SELECT FROM acta.standing WHERE job = $1 FOR NO KEY UPDATE

-- name: find_file
SELECT id, queue, name, sha256, size, fence, created_at, expires_at FROM acta.attachments WHERE id = $1 FOR UPDATE

-- name: files_of_job
SELECT id, queue, name, sha256, size, fence, created_at, expires_at FROM acta.attachments WHERE job = $1

-- name: save_file
INSERT INTO acta.attachments (id, queue, name, folded, sha256, size, fence, created_at, expires_at, job)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)
ON CONFLICT (id) DO UPDATE SET sha256 = $5, size = $6, fence = $7, expires_at = $9, job = $10

-- name: save_chunk
INSERT INTO acta.attachment_chunks (id, nth, bytes) VALUES ($1, $2, $3)
ON CONFLICT (id, nth) DO UPDATE SET bytes = excluded.bytes

-- name: stored_bytes
SELECT coalesce(sum(octet_length(bytes)), 0) FROM acta.attachment_chunks WHERE id = $1

-- name: read_chunk
SELECT bytes FROM acta.attachment_chunks
WHERE id = $2 AND nth = $3 AND (SELECT a.job FROM acta.attachments a WHERE a.id = $2) = $1

-- name: upload_chunk
SELECT bytes FROM acta.attachment_chunks WHERE id = $1 AND nth = $2

-- name: jobs_with_files
SELECT j.id FROM acta.jobs j JOIN acta.namespaces n ON n.ns = j.ns
WHERE n.path = $1 AND j.job IN (SELECT job FROM acta.attachments WHERE queue = $1) ORDER BY j.job
