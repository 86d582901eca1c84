-- Lanes.

-- name: add_lane
INSERT INTO acta_lanes (ns, name, live, paused) VALUES (?1, ?2, 0, 0)

-- name: lane
SELECT lane, live, paused FROM acta_lanes WHERE ns = ?1 AND name = ?2

-- name: lane_head
SELECT s.job, s.state, s.place, s.priority, coalesce(s.head_of, s.blocked_in), s.flags, s.attempts, s.max_attempts,
       s.fence, s.lost_leases, s.run_at, s.expires_at, s.wait_until, s.lease_expires_at, s.claimed_by, s.claimed_at,
       s.finished_at, s.retention_ms, s.prune_at, s.settled, s.settled_run_at
FROM acta_standing s INDEXED BY acta_lane_head
WHERE s.head_of = ?1

-- name: lane_next
SELECT s.job, s.state, s.place, s.priority, coalesce(s.head_of, s.blocked_in), s.flags, s.attempts, s.max_attempts,
       s.fence, s.lost_leases, s.run_at, s.expires_at, s.wait_until, s.lease_expires_at, s.claimed_by, s.claimed_at,
       s.finished_at, s.retention_ms, s.prune_at, s.settled, s.settled_run_at
FROM acta_standing s INDEXED BY acta_lane_next
WHERE s.blocked_in = ?1
ORDER BY s.place
LIMIT 1

-- name: lane_numbered
SELECT name, live, paused FROM acta_lanes WHERE lane = ?1

-- name: lanes
SELECT lane, name, live, paused FROM acta_lanes WHERE ns = ?1 AND name > ?2 ORDER BY name LIMIT ?3

-- name: remove_lane
DELETE FROM acta_lanes WHERE lane = ?1

-- name: save_lane
UPDATE acta_lanes SET live = ?2, paused = ?3 WHERE lane = ?1

-- name: lane_holder
SELECT {STATE} FROM acta_lanes l CROSS JOIN acta_standing s ON s.job = l.held_by WHERE l.ns = ?1 AND l.name = ?2

-- name: save_lane_holder
UPDATE acta_lanes SET held_by = ?3 WHERE ns = ?1 AND name = ?2

-- name: save_lane_name
UPDATE acta_jobs SET lane = ?2 WHERE job = ?1
