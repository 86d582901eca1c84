-- While an old snapshot is held, vacuum removes nothing. These changes keep writers from reading the dead rows again and again.

-- Readers lock this table before the others, so it comes first.
ALTER TABLE acta.namespaces
    ADD COLUMN generation bigint NOT NULL DEFAULT 2,
    ADD COLUMN awaited    text[],                     -- the transactions that were writing at `noted_at`
    ADD COLUMN noted_at   bigint NOT NULL DEFAULT 0,
    ADD COLUMN prune_from bigint NOT NULL DEFAULT 0,  -- where pruning starts
    ADD COLUMN marked_at  bigint NOT NULL DEFAULT 0;  -- when `due_from` and `prune_from` were found

-- A lane's row is now only locked, and its changing figures are here. `turn` grows with the number of `writes`, so that
-- a lookup of the highest turn and the check of the key both meet only a few dead versions.
CREATE TABLE acta.lane_sizes (
    lane       bigint NOT NULL,
    turn       bigint NOT NULL DEFAULT 0,
    writes     bigint NOT NULL DEFAULT 0,
    live       bigint NOT NULL CHECK (live >= 0),
    floor      bigint NOT NULL DEFAULT 0,  -- no blocked member has an earlier place
    expires_at bigint,                     -- when to delete the lane if it is still empty
    PRIMARY KEY (lane, turn)
) WITH (fillfactor = 50);
CREATE INDEX lane_sizes_expired ON acta.lane_sizes (expires_at) WHERE expires_at IS NOT NULL;
INSERT INTO acta.lane_sizes (lane, live) SELECT lane, live FROM acta.lanes WHERE live > 0;
DELETE FROM acta.lanes WHERE live = 0 AND NOT paused;
ALTER TABLE acta.lanes DROP COLUMN live;
-- A lane that is empty and not paused does not exist for users.
CREATE VIEW acta.sized_lanes AS
SELECT l.*, coalesce((SELECT z.live FROM acta.lane_sizes z WHERE z.lane = l.lane ORDER BY z.turn DESC LIMIT 1), 0) AS live FROM acta.lanes l;
ALTER TABLE acta.tide ADD COLUMN lanes_from bigint NOT NULL DEFAULT 0;
-- No longer unique: that check read every earlier head. The lane's lock keeps the rule.
DROP INDEX acta.standing_head;
CREATE INDEX standing_head ON acta.standing (lane) WHERE lane IS NOT NULL AND state BETWEEN 1 AND 5;

-- A promoted job carries the queue's generation, or 0. Claims read generation 0 and the last two; see acta._turn_generations.
ALTER TABLE acta.standing ADD COLUMN generation bigint NOT NULL DEFAULT 0;
DROP INDEX acta.standing_late;
CREATE INDEX standing_late ON acta.standing (ns, generation, name, priority DESC, place)
WHERE state = 1 AND flags & 259 = 0 AND limit_key IS NULL;
