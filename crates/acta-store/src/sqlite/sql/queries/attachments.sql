-- Uploads and attachments.

-- name: find_file
SELECT id, queue, name, sha256, size, fence, created_at, expires_at FROM acta_attachments WHERE id = ?1

-- name: files_of_job
SELECT id, queue, name, sha256, size, fence, created_at, expires_at
FROM acta_attachments INDEXED BY acta_attachments_job WHERE job = ?1

-- name: save_file
INSERT OR REPLACE INTO acta_attachments (id, queue, name, sha256, size, fence, created_at, expires_at, job)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9)

-- name: save_chunk
INSERT OR REPLACE INTO acta_attachment_chunks (id, nth, bytes) VALUES (?1, ?2, ?3)

-- name: stored_bytes
SELECT coalesce(sum(length(bytes)), 0) FROM acta_attachment_chunks WHERE id = ?1

-- name: read_chunk
SELECT c.bytes FROM acta_attachments a CROSS JOIN acta_attachment_chunks c
WHERE a.id = ?2 AND +a.job = ?1 AND c.id = ?2 AND c.nth = ?3

-- name: upload_chunk
SELECT bytes FROM acta_attachment_chunks WHERE id = ?1 AND nth = ?2

-- name: jobs_with_files
SELECT id FROM acta_jobs WHERE job IN (SELECT job FROM acta_attachments WHERE queue = ?1)
AND +ns = (SELECT ns FROM acta_namespaces WHERE path = ?1) ORDER BY job

-- name: prune_files
-- A purge deletes them, a few chunks at a time.
UPDATE acta_attachments INDEXED BY acta_attachments_job SET job = NULL, expires_at = 0
WHERE job IN (SELECT value FROM json_each(?1))

-- name: expired_files
SELECT id FROM acta_attachments INDEXED BY acta_attachments_expiry WHERE expires_at <= ?1 LIMIT ?2

-- name: purge_chunks
DELETE FROM acta_attachment_chunks WHERE rowid IN (SELECT rowid FROM acta_attachment_chunks WHERE id = ?1 LIMIT ?2)

-- name: doom_file
-- So that a clock that is set back cannot revive a file that has lost chunks.
UPDATE acta_attachments SET expires_at = 0 WHERE id = ?1

-- name: purge_file
DELETE FROM acta_attachments WHERE id = ?1
