-- Candidates, due jobs and the reasons for an empty claim.

-- name: any_head_named
SELECT EXISTS (SELECT 1 FROM acta.standing s WHERE s.ns = $1 AND s.state = 1 AND s.flags & 259 = 0 AND s.name = ANY ($2))
    OR EXISTS (SELECT 1 FROM acta.standing s WHERE s.ns = $1 AND s.state = 1 AND s.flags & 259 = 256 AND s.name = ANY ($2))
    OR EXISTS (SELECT 1 FROM acta.standing s WHERE s.ns = $1 AND s.state IN (1, 2, 5) AND (s.flags & 3 <> 0 OR (s.state = 5 AND s.wait_until IS NULL)) AND s.name = ANY ($2))
    OR EXISTS (SELECT 1 FROM acta.standing s WHERE s.ns = $1 AND s.due_at IS NOT NULL AND s.state <> 0 AND s.name = ANY ($2))

-- name: bring_in
SELECT acta._bring_in($1, $2, $3)

-- name: candidates
SELECT w.*
FROM acta.whole w
WHERE w.job = ANY (ARRAY(
    SELECT c.job FROM (
        (SELECT s.job, s.priority, s.place FROM acta.standing s
         WHERE s.ns = $1 AND s.state = 1 AND s.flags & 259 = 0 AND ($2::integer[] IS NULL OR s.name = ANY ($2))
           AND (s.expires_at IS NULL OR s.fence > 0 OR s.expires_at > $3)
         ORDER BY s.priority DESC, s.place LIMIT $4)
        UNION ALL
        (SELECT s.job, s.priority, s.place FROM acta.standing s
         WHERE s.ns = $1 AND s.state = 1 AND s.flags & 259 = 256 AND ($2::integer[] IS NULL OR s.name = ANY ($2))
           AND (s.expires_at IS NULL OR s.expires_at > $3)
         ORDER BY s.priority DESC, s.place LIMIT $4)) c
    ORDER BY c.priority DESC, c.place
    LIMIT $4))
ORDER BY w.priority DESC, w.place

-- name: claim
SELECT e.*
FROM acta._exchange($1, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, $2, $3, $4, $5, $6, $7) e

-- name: due
-- The last condition: under a pause of the queue only requested cancels are carried out.
SELECT s.job, s.state, s.place, s.priority, s.lane, s.flags, s.attempts, s.max_attempts, s.fence, s.lost_leases, s.run_at,
       s.expires_at, s.wait_until, s.lease_expires_at, s.claimed_by, s.claimed_at, s.finished_at, s.retention_ms, s.prune_at,
       s.settled, s.settled_run_at
FROM acta.standing s
WHERE s.ns = $1 AND s.due_at <= $2
  AND (s.state NOT IN (3, 4) OR s.flags & 4 <> 0 OR ($3 AND s.flags & 2 = 0))
ORDER BY s.due_at, s.place
LIMIT $4

-- name: exchange
SELECT e.* FROM acta._exchange($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, true, $17) e

-- name: first
SELECT acta._first($1, $2, $3)

-- name: first_due
-- In the order of the index, which an expiry may put before its job's own instant; so the first one found is only a bound.
WITH bound AS (
    SELECT CASE s.state WHEN 2 THEN s.run_at ELSE s.wait_until END AS at
    FROM acta.standing s
    WHERE s.ns = $1 AND s.due_at IS NOT NULL AND NOT (s.flags & 3 <> 0 OR (s.state = 5 AND s.wait_until IS NULL)) AND s.state IN (2, 5)
      AND ($2::integer[] IS NULL OR s.name = ANY ($2))
    ORDER BY s.due_at
    LIMIT 1
)
SELECT min(CASE s.state WHEN 2 THEN s.run_at ELSE s.wait_until END)
FROM acta.standing s, bound b
WHERE s.ns = $1 AND s.due_at <= b.at AND NOT (s.flags & 3 <> 0 OR (s.state = 5 AND s.wait_until IS NULL)) AND s.state IN (2, 5)
  AND ($2::integer[] IS NULL OR s.name = ANY ($2))

-- name: first_lapse
-- Flags: 1 paused, 2 lane paused, 4 cancel requested.
SELECT s.lease_expires_at
FROM acta.standing s
WHERE s.ns = $1 AND s.due_at IS NOT NULL AND s.lease_expires_at IS NOT NULL AND (s.flags & 4 <> 0 OR s.flags & 3 = 0)
  AND ($2::integer[] IS NULL OR s.name = ANY ($2))
ORDER BY s.due_at
LIMIT 1

-- name: heads
SELECT s.job, s.state, s.place, s.priority, s.lane, s.flags, s.attempts, s.max_attempts, s.fence, s.lost_leases, s.run_at,
       s.expires_at, s.wait_until, s.lease_expires_at, s.claimed_by, s.claimed_at, s.finished_at, s.retention_ms, s.prune_at,
       s.settled, s.settled_run_at
FROM acta.standing s
WHERE s.job IN (
    SELECT * FROM (SELECT r.job FROM acta.standing r WHERE r.ns = $1 AND r.state = 1 AND r.flags & 259 = 256 LIMIT $2) a
    UNION ALL
    SELECT * FROM (SELECT r.job FROM acta.standing r WHERE r.ns = $1 AND r.state = 1 AND r.flags & 259 = 0 LIMIT $2) b
    UNION ALL
    SELECT * FROM (SELECT r.job FROM acta.standing r WHERE r.ns = $1 AND r.state IN (1, 2, 5) AND (r.flags & 3 <> 0 OR (r.state = 5 AND r.wait_until IS NULL)) LIMIT $2) c
    UNION ALL
    SELECT * FROM (SELECT r.job FROM acta.standing r
                   WHERE r.ns = $1 AND r.due_at IS NOT NULL AND r.state <> 0 ORDER BY r.due_at LIMIT $2) d)
ORDER BY s.place
LIMIT $2
