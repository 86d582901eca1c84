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

-- name: lane
SELECT lane, name, live, paused FROM acta.sized_lanes WHERE ns = $1 AND name = $2

-- name: lane_head
SELECT {STATE}
FROM acta.standing s
WHERE s.lane = $1 AND s.state BETWEEN {READY} AND {WAITING}

-- name: lane_next
SELECT {STATE}
FROM acta.standing s
WHERE s.lane = $1 AND s.state = {BLOCKED}
ORDER BY s.place
LIMIT 1

-- name: lane_numbered
SELECT lane, name, live, paused FROM acta.sized_lanes WHERE lane = $1

-- name: lanes
SELECT lane, name, live, paused FROM acta.sized_lanes
WHERE ns = $1 AND name > $2 AND (live > 0 OR paused) ORDER BY name LIMIT $3

-- name: remove_lane
SELECT acta._drop_lanes(ARRAY[$1])

-- name: save_lane
SELECT acta._save_lane($1, $2, $3)

-- name: lane_holder
SELECT {STATE} FROM acta.standing s WHERE s.job = (SELECT l.held_by FROM acta.lanes l WHERE l.ns = $1 AND l.name = $2)

-- name: save_lane_holder
UPDATE acta.lanes SET held_by = $3 WHERE ns = $1 AND name = $2
