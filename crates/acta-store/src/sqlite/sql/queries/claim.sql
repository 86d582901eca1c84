-- Candidates, due jobs and the reasons for an empty claim.

-- name: any_head_named
-- Every head is ready, suspended, leased or scheduled: one index lookup for each case.
SELECT EXISTS (SELECT 1 FROM acta_standing s INDEXED BY acta_ready
               WHERE s.ns = ?1 AND s.name = ?2 AND s.ready_place IS NOT NULL AND s.limit_key IS NULL)
    OR EXISTS (SELECT 1 FROM acta_standing s INDEXED BY acta_parked
               WHERE s.ns = ?1 AND s.name = ?2 AND s.ready_place IS NOT NULL AND s.limit_key IS NOT NULL)
    OR EXISTS (SELECT 1 FROM acta_standing s INDEXED BY acta_aside
               WHERE s.ns = ?1 AND s.name = ?2 AND s.aside IS NOT NULL)
    OR EXISTS (SELECT 1 FROM acta_standing s INDEXED BY acta_leases
               WHERE s.ns = ?1 AND s.name = ?2 AND s.lease_expires_at IS NOT NULL)
    OR EXISTS (SELECT 1 FROM acta_standing s INDEXED BY acta_due_named
               WHERE s.ns = ?1 AND s.name = ?2 AND s.due_at IS NOT NULL AND s.aside IS NULL)

-- name: candidate
SELECT {STATE},
       j.id, j.name, j.lane, j.key, j.dedup_key, j.payload, j.created_at, j.backoff, j.lease_ms,
       j.traceparent, j.attributes
FROM acta_standing s JOIN acta_jobs j ON j.job = s.job
WHERE s.job = ?1

-- name: newest_candidates
SELECT s.job, EXISTS (SELECT 1 FROM acta_details d WHERE d.job = s.job AND d.exception IS NOT NULL)
FROM acta_standing s INDEXED BY acta_status
WHERE s.ns = ?1 AND s.state + (s.flags & 16) = 1 AND s.name = ?2 AND s.ready_place IS NOT NULL
  AND (s.expires_by IS NULL OR s.expires_by > ?3)
ORDER BY s.job DESC
LIMIT ?4

-- name: candidate_keys
-- Only the sort keys, for merging the candidates of several job names.
SELECT s.priority, s.ready_place, s.job
FROM acta_standing s INDEXED BY acta_ready
WHERE s.ns = ?1 AND s.name = ?2 AND s.ready_place IS NOT NULL AND s.limit_key IS NULL
  AND (s.expires_by IS NULL OR s.expires_by > ?4)
ORDER BY s.priority DESC, s.ready_place
LIMIT ?3

-- name: candidates
-- The candidates of one job name, in claim order, from the ready index.
SELECT {STATE},
       j.id, j.name, j.lane, j.key, j.dedup_key, j.payload, j.created_at, j.backoff, j.lease_ms,
       j.traceparent, j.attributes
FROM acta_standing s INDEXED BY acta_ready JOIN acta_jobs j ON j.job = s.job
WHERE s.ns = ?1 AND s.name = ?2 AND s.ready_place IS NOT NULL AND s.limit_key IS NULL
  AND (s.expires_by IS NULL OR s.expires_by > ?4)
ORDER BY s.priority DESC, s.ready_place
LIMIT ?3

-- name: due
SELECT {STATE}
FROM acta_standing s INDEXED BY acta_due
WHERE s.ns = ?1 AND s.due_at IS NOT NULL AND s.due_at <= ?2
ORDER BY s.due_at, s.place
LIMIT ?3

-- name: expired
SELECT {STATE}
FROM acta_standing s INDEXED BY acta_expiries
WHERE s.ns = ?1 AND s.expires_by IS NOT NULL AND s.expires_by <= ?2
ORDER BY s.expires_by, s.place
LIMIT ?3

-- name: first_due
-- Skips through the index by name, because acta_due also has the suspended jobs.
WITH RECURSIVE g (name) AS (
    SELECT -1
    UNION ALL
    SELECT (SELECT min(s.name) FROM acta_standing s INDEXED BY acta_due_named
            WHERE s.ns = ?1 AND s.name > g.name AND s.due_at IS NOT NULL AND s.aside IS NULL)
    FROM g WHERE name IS NOT NULL
)
SELECT min((SELECT min(s.due_at) FROM acta_standing s INDEXED BY acta_due_named
            WHERE s.ns = ?1 AND s.name = g.name AND s.due_at IS NOT NULL AND s.aside IS NULL))
FROM g

-- name: first_due_named
SELECT s.due_at
FROM acta_standing s INDEXED BY acta_due_named
WHERE s.ns = ?1 AND s.name = ?2 AND s.due_at IS NOT NULL AND s.aside IS NULL
ORDER BY s.due_at
LIMIT 1

-- name: first_lapse
-- Flags: 1 paused, 2 lane paused, 4 cancel requested.
SELECT s.lease_expires_at
FROM acta_standing s INDEXED BY acta_leases
WHERE s.ns = ?1 AND s.lease_expires_at IS NOT NULL AND (s.flags & 4 OR NOT s.flags & 3)
ORDER BY s.lease_expires_at
LIMIT 1

-- name: first_lapse_named
-- Flags: 1 paused, 2 lane paused, 4 cancel requested.
SELECT s.lease_expires_at
FROM acta_standing s INDEXED BY acta_leases
WHERE s.ns = ?1 AND s.lease_expires_at IS NOT NULL AND (s.flags & 4 OR NOT s.flags & 3) AND s.name = ?2
ORDER BY s.lease_expires_at
LIMIT 1

-- name: heads
SELECT {STATE}
FROM acta_standing s
WHERE s.job IN (
    SELECT * FROM (SELECT r.job FROM acta_standing r INDEXED BY acta_ready
                   WHERE r.ns = ?1 AND r.ready_place IS NOT NULL AND r.limit_key IS NULL LIMIT ?2)
    UNION ALL
    SELECT * FROM (SELECT r.job FROM acta_standing r INDEXED BY acta_parked
                   WHERE r.ns = ?1 AND r.ready_place IS NOT NULL AND r.limit_key IS NOT NULL LIMIT ?2)
    UNION ALL
    SELECT * FROM (SELECT a.job FROM acta_standing a INDEXED BY acta_aside
                   WHERE a.ns = ?1 AND a.aside IS NOT NULL LIMIT ?2)
    UNION ALL
    SELECT * FROM (SELECT l.job FROM acta_standing l INDEXED BY acta_leases
                   WHERE l.ns = ?1 AND l.lease_expires_at IS NOT NULL LIMIT ?2)
    UNION ALL
    SELECT * FROM (SELECT d.job FROM acta_standing d INDEXED BY acta_due
                   WHERE d.ns = ?1 AND d.due_at IS NOT NULL LIMIT ?2))
ORDER BY s.place
LIMIT ?2

-- name: count_leases
SELECT count(*) FROM acta_standing s INDEXED BY acta_leases
WHERE s.ns = ?1 AND s.lease_expires_at IS NOT NULL AND s.lease_expires_at > ?2

-- name: is_busy
SELECT 1 FROM acta_standing s INDEXED BY acta_leases
WHERE s.ns = ?1 AND s.lease_expires_at IS NOT NULL AND s.lease_expires_at > ?2 AND s.claimed_by = ?3
LIMIT 1

-- name: busy_queues
-- ?2 is a process (acta-core: process_of).
SELECT ns, path, settings, paused FROM acta_namespaces n
WHERE {IS_PRESENT} AND EXISTS (
    SELECT 1 FROM acta_standing s INDEXED BY acta_leases
    WHERE s.ns = n.ns AND s.lease_expires_at IS NOT NULL AND s.lease_expires_at > ?1
      AND (s.claimed_by = ?2
           OR (rtrim(s.claimed_by, '0123456789') = ?2 || '-' AND rtrim(?2, '0123456789') GLOB '*~')))

-- name: lapsed
-- Expired leases. Flags: 2 lane paused, 4 cancel requested. If ?4 is false, only jobs with a cancel request match.
SELECT {STATE}
FROM acta_standing s INDEXED BY acta_leases
WHERE s.ns = ?1 AND s.lease_expires_at IS NOT NULL AND s.lease_expires_at <= ?2
  AND (s.flags & 4 OR (?4 AND NOT s.flags & 2))
ORDER BY s.lease_expires_at, s.place
LIMIT ?3

-- name: all_lapsed
SELECT {STATE}
FROM acta_standing s INDEXED BY acta_leases
WHERE s.ns = ?1 AND s.lease_expires_at IS NOT NULL AND s.lease_expires_at <= ?2
ORDER BY s.lease_expires_at, s.place
LIMIT ?3

-- name: next_ready_name
-- The next job name that has a candidate. Repeated calls skip through the index by name.
SELECT s.name
FROM acta_standing s INDEXED BY acta_ready
WHERE s.ns = ?1 AND s.name > ?2 AND s.ready_place IS NOT NULL AND s.limit_key IS NULL
ORDER BY s.name
LIMIT 1
