-- Job search. `DESC` is removed for ascending order.

-- name: created_between
-- Clocks differ, so row order is only roughly time order. Probe each block of 4,096 rows.
WITH RECURSIVE blocks (block) AS (
    SELECT min(job) >> 12 FROM acta.jobs
    UNION ALL
    SELECT (SELECT min(job) >> 12 FROM acta.jobs WHERE job >= (block + 1) << 12) FROM blocks WHERE block IS NOT NULL
), hits AS (
    SELECT min(block) AS low, max(block) AS high FROM blocks
    WHERE (SELECT min(created_at) FROM acta.jobs WHERE job >> 12 = block AND created_at >= $1) < $2
)
SELECT (SELECT min(job) FROM acta.jobs WHERE job >= low << 12 AND created_at >= $1 AND created_at < $2),
       (SELECT max(job) FROM acta.jobs WHERE job < (high + 1) << 12 AND created_at >= $1 AND created_at < $2)
FROM hits WHERE low IS NOT NULL

-- name: search_all
SELECT job FROM acta.jobs WHERE job BETWEEN $1 AND $2 ORDER BY job DESC LIMIT $3

-- name: search_exception
SELECT job FROM acta.details WHERE exception IS NOT NULL AND job BETWEEN $1 AND $2 ORDER BY job DESC LIMIT $3

-- name: failures
-- acta-core: OpenFailure. $4 may list the only rows in question.
SELECT f.job, f.ns, f.state, f.at, f.exception
FROM (SELECT d.job, s.ns, s.state, coalesce(s.finished_at, s.claimed_at) AS at, d.exception,
             sum(octet_length(d.exception)) OVER (ORDER BY d.job DESC ROWS UNBOUNDED PRECEDING) AS total
      FROM acta.details d,
           LATERAL (SELECT ns, state, finished_at, claimed_at FROM acta.standing WHERE job = d.job LIMIT 1) s
      WHERE d.exception IS NOT NULL AND d.job < $2 AND d.handled_in IS NULL AND ($4 IS NULL OR d.job = ANY ($4))
        AND s.state NOT IN ({WAITING}, {SUCCEEDED}, {CANCELLED}) AND s.ns = ANY ($1)
      ORDER BY d.job DESC LIMIT $3) f
WHERE f.total - octet_length(f.exception) < {MAX_BYTES}
ORDER BY f.job DESC

-- name: sift_states
-- Of the rows $1, or of those from $5 to $6.
SELECT job FROM (
    SELECT job, state, finished_at FROM acta.standing WHERE job = ANY ($1)
    UNION ALL
    SELECT job, state, finished_at FROM acta.standing WHERE job BETWEEN $5 AND $6) s
WHERE ($2 IS NULL OR finished_at >= $2) AND ($3 IS NULL OR finished_at < $3)
  AND ($4 IS NULL OR (state = {CANCELLED}) = $4)

-- name: sift_texts
-- acta-core: Sieve. A job of more than $3 bytes passes unread, so that the time of the statement has a bound.
SELECT j.job FROM acta.jobs j
LEFT JOIN LATERAL (SELECT output, exception FROM acta.details WHERE job = j.job LIMIT 1) d ON true
CROSS JOIN LATERAL (
    SELECT CASE WHEN octet_length(j.payload) + coalesce(octet_length(d.output), 0)
                     + coalesce(octet_length(d.exception), 0) <= $3
                THEN lower(concat_ws(' ', j.id, j.key, j.dedup_key, j.payload, d.output, d.exception) COLLATE "C") END
    OFFSET 0) t (text)
WHERE j.job = ANY ($1) AND (t.text IS NULL OR strpos(t.text, $2) > 0 OR strpos(t.text, chr(92)) > 0
                            OR strpos(t.text, 'acta.encrypted') > 0 OR octet_length(t.text) <> length(t.text))

-- name: search_column
-- By key or lane. The range on the column makes its index the only one that has the order; with an equality the
-- planner may walk the primary key instead.
SELECT j.job FROM json_array_elements_text($4::json) q CROSS JOIN LATERAL (
    SELECT job FROM acta.jobs
    WHERE ns = q::integer AND {column} BETWEEN $5 AND $5 AND ({column}, job) >= ($5, $1) AND ({column}, job) <= ($5, $2)
    ORDER BY {column} DESC, job DESC LIMIT $3) j
ORDER BY j.job DESC LIMIT $3

-- name: search_metadata
-- The range has the same reason as in `search_column`.
SELECT m.job
FROM json_array_elements($4::json) q,
     acta._metadata_digest((q ->> 0)::integer, (q ->> 1)::boolean, q ->> 2, q ->> 3) d, LATERAL (
    SELECT job FROM acta.metadata
    WHERE digest BETWEEN d AND d AND (digest, job) >= (d, $1) AND (digest, job) <= (d, $2)
    ORDER BY digest DESC, job DESC LIMIT $3) m
ORDER BY m.job DESC LIMIT $3

-- name: newest_by_key
SELECT * FROM acta._newest_by_key($1, $2, $3)

-- name: search_status
-- Finds the job names of each group by skipping through the index, then merges the first rows of each.
WITH RECURSIVE g (ns, counter, name) AS (
    SELECT (q ->> 0)::integer, (q ->> 1)::integer, -1 FROM json_array_elements($4::json) q
    UNION ALL
    SELECT ns, counter, (
        SELECT name FROM acta.standing
        WHERE attempts >= 0 AND ns = g.ns AND state + (flags & {BUSINESS}) = g.counter AND name > g.name
        ORDER BY name LIMIT 1)
    FROM g WHERE name IS NOT NULL
)
SELECT s.job FROM g CROSS JOIN LATERAL (
    SELECT job FROM acta.standing
    WHERE attempts >= 0 AND ns = g.ns AND state + (flags & {BUSINESS}) = g.counter AND name = g.name
      AND job + 0 BETWEEN $1 AND $2
    ORDER BY job + 0 DESC LIMIT $3) s
WHERE g.name >= 0 AND ($5 IS NULL OR g.name = (SELECT number FROM acta.names WHERE name = $5))
ORDER BY s.job DESC LIMIT $3

-- name: oldest_ready
-- The first $2 ready jobs of each of the queues $1.
SELECT r.job FROM unnest($1) q (ns), LATERAL (
    WITH RECURSIVE g (name) AS (
        SELECT -1
        UNION ALL
        SELECT (SELECT name FROM acta.standing
                WHERE attempts >= 0 AND ns = q.ns AND state + (flags & {BUSINESS}) = {READY} AND name > g.name
                ORDER BY name LIMIT 1)
        FROM g WHERE name IS NOT NULL
    )
    SELECT s.job FROM g, LATERAL (
        SELECT job FROM acta.standing
        WHERE attempts >= 0 AND ns = q.ns AND state + (flags & {BUSINESS}) = {READY} AND name = g.name
        ORDER BY job + 0 LIMIT $2) s
    WHERE g.name >= 0 ORDER BY s.job LIMIT $2) r

-- name: load
-- Measuring a text does not read it. The underscores avoid the names of columns that a later release may add.
SELECT {WHOLE}
FROM (SELECT w.*, i.nth AS _nth, sum(w._bytes) OVER (ORDER BY i.nth) AS _total
      FROM unnest($1) WITH ORDINALITY i (job, nth), LATERAL (
          SELECT *, coalesce(octet_length(exception), 0)
                    + CASE WHEN $3 THEN octet_length(payload) + coalesce(octet_length(output), 0) ELSE 0 END AS _bytes
          FROM acta.whole WHERE job = i.job LIMIT 1) w) w
WHERE w._total - w._bytes < $2
ORDER BY w._nth

-- name: job
SELECT {WHOLE}, l.path
FROM {LOCATED}, LATERAL (SELECT * FROM acta.whole WHERE job = l.job LIMIT 1) w WHERE l.path IS NOT NULL
