-- The streams of jobs.

-- name: last_chunk
SELECT id, number, fence, batch, total, is_landmark, kind, step, count, ''
FROM acta_streams INDEXED BY acta_streams_job WHERE job = ?1 ORDER BY number DESC LIMIT 1

-- name: family_end
SELECT coalesce(max(number), 0) FROM acta_streams WHERE root = ?1

-- name: void_chunks
-- The kind is ChunkKind::Reset.
DELETE FROM acta_streams WHERE job = ?1 AND number >= ?2 AND step = ?3 AND kind <> 2 RETURNING size

-- name: insert_chunk
INSERT INTO acta_streams (root, job, size, id, number, fence, batch, total, is_landmark, kind, step, count, body)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12, ?13) ON CONFLICT DO NOTHING

-- name: job_chunks
SELECT id, number, fence, batch, total, is_landmark, kind, step, count, body
FROM acta_streams INDEXED BY acta_streams_job WHERE job = ?1 AND number > ?2 ORDER BY number LIMIT ?3

-- name: family_chunks
SELECT id, number, fence, batch, total, is_landmark, kind, step, count, body
FROM acta_streams WHERE root = ?1 AND number > ?2 ORDER BY number LIMIT ?3

-- name: landmarks
-- The kind is ChunkKind::Events.
SELECT id, number, fence, batch, total, is_landmark, kind, step, count, iif(kind = 0, '', body)
FROM acta_streams INDEXED BY acta_streams_landmarks WHERE job = ?1 AND is_landmark ORDER BY number

-- name: streams
SELECT DISTINCT t.root, t.job, t.id
FROM acta_streams t CROSS JOIN acta_jobs j ON j.job = t.job CROSS JOIN acta_namespaces n ON n.ns = j.ns
WHERE n.path = ?1
