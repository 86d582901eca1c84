-- Job search. `DESC` is removed for ascending order.

-- name: created_between
-- Clocks differ, so row order is only roughly time order. Probe each block of 4,096 rows.
WITH RECURSIVE blocks (block) AS (
    SELECT min(job) >> 12 FROM acta_jobs
    UNION ALL
    SELECT (SELECT min(job) >> 12 FROM acta_jobs WHERE job >= (block + 1) << 12) FROM blocks WHERE block IS NOT NULL
), hits AS (
    SELECT min(block) AS low, max(block) AS high FROM blocks
    WHERE (SELECT min(created_at) FROM acta_jobs WHERE job >> 12 = block AND created_at >= ?1) < ?2
)
SELECT (SELECT min(job) FROM acta_jobs WHERE job >= low << 12 AND created_at >= ?1 AND created_at < ?2),
       (SELECT max(job) FROM acta_jobs WHERE job < (high + 1) << 12 AND created_at >= ?1 AND created_at < ?2)
FROM hits WHERE low IS NOT NULL

-- name: search_all
SELECT job FROM acta_jobs WHERE job BETWEEN ?1 AND ?2 ORDER BY job DESC LIMIT ?3

-- name: search_exception
SELECT job FROM acta_details INDEXED BY acta_details_failed
WHERE exception IS NOT NULL AND job BETWEEN ?1 AND ?2 ORDER BY job DESC LIMIT ?3

-- name: failures
-- acta-core: OpenFailure. The states left out are waiting, succeeded and cancelled.
SELECT d.job, s.ns, s.state, coalesce(s.finished_at, s.claimed_at), d.exception
FROM acta_details d INDEXED BY acta_details_failed CROSS JOIN acta_standing s ON s.job = d.job
WHERE d.exception IS NOT NULL AND d.job < ?2 AND d.handled_in IS NULL
  AND s.state NOT IN (5, 6, 8) AND +s.ns IN (SELECT value FROM json_each(?1))
ORDER BY d.job DESC LIMIT ?3

-- name: failures_among
-- Like `failures`, for the rows in ?1, whose queues and states are right.
SELECT d.job, s.ns, s.state, coalesce(s.finished_at, s.claimed_at), d.exception
FROM acta_details d CROSS JOIN acta_standing s ON s.job = d.job
WHERE d.job IN (SELECT value FROM json_each(?1)) AND +d.job < ?2 AND +d.exception IS NOT NULL AND +d.handled_in IS NULL
ORDER BY d.job DESC LIMIT ?3

-- name: sift_states
-- Of the rows ?1, or of those from ?5 to ?6.
SELECT s.job FROM (
    SELECT job, state, finished_at FROM json_each(?1) e CROSS JOIN acta_standing ON job = e.value
    UNION ALL
    SELECT job, state, finished_at FROM acta_standing WHERE job BETWEEN ?5 AND ?6) s
WHERE (?2 IS NULL OR s.finished_at >= ?2) AND (?3 IS NULL OR s.finished_at < ?3) AND (?4 IS NULL OR (s.state = 8) = ?4)

-- name: sift_texts
-- acta-core: Sieve. A job of more than ?3 bytes passes unread, so that the time of the statement has a bound.
SELECT j.job FROM json_each(?1) e CROSS JOIN acta_jobs j ON j.job = e.value LEFT JOIN acta_details d ON d.job = j.job
WHERE octet_length(j.payload) + coalesce(octet_length(d.output), 0) + coalesce(octet_length(d.exception), 0) > ?3
   OR (SELECT instr(text, ?2) OR instr(text, char(92)) OR instr(text, 'acta.encrypted')
              OR octet_length(text) <> length(text)
       FROM (SELECT lower(concat_ws(' ', j.id, j.key, j.dedup_key, j.payload, d.output, d.exception)) AS text))

-- name: has_business_key
SELECT 1 FROM acta_jobs WHERE ns = ?1 AND key = ?2 LIMIT 1

-- name: search_key
SELECT j.job FROM json_each(?4) q CROSS JOIN acta_jobs j
WHERE j.job IN (SELECT job FROM acta_jobs k INDEXED BY acta_jobs_key
                WHERE ns = q.value AND k.key = ?5 AND job BETWEEN ?1 AND ?2 ORDER BY job DESC LIMIT ?3)
ORDER BY j.job DESC LIMIT ?3

-- name: search_lane
-- Within one block of 4,096 rows: the index starts with the block, which keeps an enqueue's writes together.
SELECT job FROM acta_jobs INDEXED BY acta_jobs_lane
WHERE job >> 12 = ?6 AND lane = ?5 AND job BETWEEN ?1 AND ?2 AND ns IN (SELECT value FROM json_each(?4))
ORDER BY job DESC LIMIT ?3

-- name: search_metadata
SELECT j.job FROM json_each(?4) q CROSS JOIN acta_jobs j
WHERE j.job IN (SELECT job FROM acta_metadata m INDEXED BY acta_metadata_entry
                WHERE m.ns = q.value ->> 0 AND m.is_child = q.value ->> 1 AND m.key = q.value ->> 2
                  AND m.value = q.value ->> 3 AND m.job BETWEEN ?1 AND ?2
                ORDER BY m.job DESC LIMIT ?3)
ORDER BY j.job DESC LIMIT ?3

-- name: index_metadata
-- Of the rows from ?1 to ?2, unless the ledger admits a release that would not maintain the index.
INSERT OR IGNORE INTO acta_metadata (job, key, value, ns, is_child)
SELECT j.job, m.key, m.value, j.ns, json_type(j.attributes, '$.parent') IS NOT NULL
FROM acta_jobs j, json_each(iif(json_valid(j.attributes), j.attributes, '{}'), '$.metadata') m
WHERE j.job BETWEEN ?1 AND ?2 AND m.type = 'text' AND (SELECT oldest_format FROM acta_ledger) >= 26

-- name: search_status
-- Finds the job names of each group by skipping through the index, then merges the first rows of each.
WITH RECURSIVE g (ns, counter, name) AS (
    SELECT value ->> 0, value ->> 1, -1 FROM json_each(?4) q
    UNION ALL
    SELECT ns, counter, (SELECT min(name) FROM acta_standing INDEXED BY acta_status
                         WHERE ns = g.ns AND state + (flags & 16) = g.counter AND name > g.name)
    FROM g WHERE name IS NOT NULL
)
SELECT s.job FROM g CROSS JOIN acta_standing s
WHERE g.name >= 0 AND (?5 IS NULL OR g.name = (SELECT number FROM acta_names WHERE name = ?5))
  AND s.job IN (SELECT job FROM acta_standing INDEXED BY acta_status
                WHERE ns = g.ns AND state + (flags & 16) = g.counter AND name = g.name AND job BETWEEN ?1 AND ?2
                ORDER BY job DESC LIMIT ?3)
ORDER BY s.job DESC LIMIT ?3

-- name: ready_after
-- The ready jobs (state 1) of the job names after ?2.
SELECT name, job FROM acta_standing INDEXED BY acta_status
WHERE ns = ?1 AND state + (flags & 16) = 1 AND name > ?2
ORDER BY name, job LIMIT ?3

-- name: load
SELECT {STATE},
       j.id, j.name, j.lane, j.key, j.dedup_key, CASE WHEN ?2 THEN j.payload ELSE 'null' END, j.created_at, j.backoff,
       j.lease_ms, j.traceparent, j.attributes, s.ns
FROM acta_standing s JOIN acta_jobs j ON j.job = s.job
WHERE s.job = ?1
