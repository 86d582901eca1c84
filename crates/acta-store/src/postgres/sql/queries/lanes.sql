-- Lanes.

-- name: add_lane
-- Uses the existing row if another transaction has created the lane.
INSERT INTO acta.lanes AS l (ns, name, live) VALUES ($1, $2, 0)
ON CONFLICT (ns, name) DO UPDATE SET live = l.live
RETURNING lane, name, live, paused

-- name: admit
SELECT acta._admit($1, $2)

-- name: has_arrivals
SELECT acta._arrivals($1) IS NOT NULL

-- name: hold_head
SELECT 1 FROM acta.standing WHERE state BETWEEN {READY} AND {WAITING} AND lane = (SELECT l.lane FROM acta.lanes l WHERE l.ns = $1 AND l.name = $2) FOR UPDATE

-- name: hold_lane
SELECT 1 FROM acta.lanes WHERE ns = $1 AND name = $2 FOR UPDATE

-- name: lane
SELECT lane, name, live, paused FROM acta.lanes WHERE ns = $1 AND name = $2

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
SELECT lane, name, live, paused FROM acta.lanes WHERE lane = $1

-- name: lanes
SELECT lane, name, live, paused FROM acta.lanes WHERE ns = $1 AND name > $2 AND (live > 0 OR paused) ORDER BY name LIMIT $3

-- name: remove_lane
DELETE FROM acta.lanes WHERE lane = $1

-- name: save_lane
UPDATE acta.lanes SET live = $2, paused = $3 WHERE lane = $1
