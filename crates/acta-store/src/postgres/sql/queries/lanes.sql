-- Lanes.

-- name: add_lane
-- Locks the lane, and creates it if it is missing.
SELECT acta._lock_lanes($1, ARRAY[$2])

-- name: admit
SELECT acta._admit($1, $2)

-- name: has_arrivals
SELECT acta._arrivals($1) IS NOT NULL

-- name: hold_head
SELECT 1 FROM acta.standing
WHERE state BETWEEN {READY} AND {WAITING} AND lane = (SELECT l.lane FROM acta.lanes l WHERE l.ns = $1 AND l.name = $2)
FOR UPDATE

-- name: hold_lane
SELECT 1 FROM acta.lanes WHERE ns = $1 AND name = $2 FOR UPDATE

-- name: named_lanes
SELECT l.* FROM unnest($2) n (name), LATERAL (
    SELECT lane, name, live, paused FROM acta.sized_lanes WHERE ns = $1 AND name = n.name LIMIT 1) l

-- name: lane_head
SELECT {STATE}
FROM acta.standing s
WHERE s.lane = $1 AND s.state BETWEEN {READY} AND {WAITING}

-- name: blocked
-- The first blocked members of each lane, in order.
SELECT s.* FROM unnest($1, $2) l (lane, most), LATERAL (
    SELECT {STATE} FROM acta.standing s WHERE s.lane = l.lane AND s.state = {BLOCKED} ORDER BY s.place LIMIT l.most) s
ORDER BY s.place

-- name: lane_numbered
SELECT lane, name, live, paused FROM acta.sized_lanes WHERE lane = $1

-- name: lanes
-- Each with its head, or else the failed job that holds it.
SELECT l.*, {STATE}, {OUTLINE}
FROM (SELECT lane, name, live, paused FROM acta.sized_lanes
      WHERE ns = $1 AND name > $2 AND (live > 0 OR paused) ORDER BY name LIMIT $3) l
LEFT JOIN LATERAL (
    SELECT * FROM acta.standing o WHERE o.job = coalesce(
        (SELECT h.job FROM acta.standing h WHERE h.lane = l.lane AND h.state BETWEEN {READY} AND {WAITING} LIMIT 1),
        (SELECT k.held_by FROM acta.lanes k WHERE k.lane = l.lane))
    LIMIT 1) s ON true
LEFT JOIN LATERAL (SELECT * FROM acta.jobs o WHERE o.job = s.job LIMIT 1) j ON true
ORDER BY l.name

-- name: lane_holds
-- The latest pause or resume of each of these lanes.
SELECT e.* FROM unnest($2) l (name), LATERAL (
    SELECT job, at, kind, lane, fence, actor, reason, run_at, exception FROM acta.events
    WHERE ns = $1 AND lane = l.name AND job IS NULL AND kind IN ('paused', 'resumed')
    ORDER BY event DESC LIMIT 1) e

-- name: lane_holder
SELECT {STATE} FROM acta.standing s WHERE s.job = (SELECT l.held_by FROM acta.lanes l WHERE l.ns = $1 AND l.name = $2)
