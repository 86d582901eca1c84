-- The streams of jobs.

-- name: append_stream
SELECT * FROM acta._append_stream($1, $2, $3, $4, $5, $6, $7,
                                  ARRAY(SELECT ROW(c.*)::acta.chunk FROM unnest($8, $9, $10, $11, $12) c))

-- name: job_chunks
SELECT id, number, fence, batch, total, is_landmark, kind, step, count, body
FROM (SELECT *, sum(size) OVER (ORDER BY number ROWS UNBOUNDED PRECEDING) - size AS before
      FROM (SELECT * FROM acta.streams WHERE job = $1 AND number > $2 ORDER BY number LIMIT $3) t) t
WHERE before < $4 ORDER BY number

-- name: family_chunks
SELECT id, number, fence, batch, total, is_landmark, kind, step, count, body
FROM (SELECT *, sum(size) OVER (ORDER BY number ROWS UNBOUNDED PRECEDING) - size AS before
      FROM (SELECT * FROM acta.streams WHERE root = $1 AND number > $2 ORDER BY number LIMIT $3) t) t
WHERE before < $4 ORDER BY number

-- name: landmarks
SELECT id, number, fence, batch, total, is_landmark, kind, step, count,
       CASE kind WHEN {EVENTS_CHUNK} THEN '' ELSE body END
FROM acta.streams WHERE job = $1 AND is_landmark ORDER BY number

-- name: stream_ends
SELECT coalesce(CASE WHEN s.job IS NULL THEN (SELECT max(t.number) FROM acta.streams t WHERE t.root = s.root)
                     ELSE (SELECT max(t.number) FROM acta.streams t WHERE t.job = s.job) END, 0)
FROM unnest($1, $2) WITH ORDINALITY s (root, job, nth) ORDER BY s.nth

-- name: streams
SELECT DISTINCT t.root, t.job, t.id
FROM acta.streams t JOIN acta.jobs j ON j.job = t.job JOIN acta.namespaces n ON n.ns = j.ns WHERE n.path = $1

-- name: import_stream
INSERT INTO acta.streams (root, job, id, kind, step, count, size, body, number, fence, batch, total, is_landmark)
SELECT $1, $2, $3, * FROM unnest($4, $5, $6, $7, $8, $9, $10, $11, $12, $13) ON CONFLICT DO NOTHING
