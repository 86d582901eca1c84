-- The failed job that holds up the lane.
ALTER TABLE acta_lanes ADD COLUMN held_by INTEGER;
