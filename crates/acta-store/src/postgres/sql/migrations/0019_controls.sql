ALTER TABLE acta.names ADD COLUMN timeout_ms bigint;
-- The failed job that holds up the lane.
ALTER TABLE acta.lanes ADD COLUMN held_by bigint;

-- step: index names_timeout
CREATE INDEX names_timeout ON acta.names (number) WHERE timeout_ms IS NOT NULL;
