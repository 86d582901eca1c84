-- Every finished job is in the prune index again.
DROP TABLE acta.waves;
DROP INDEX acta.standing_prune;
CREATE INDEX standing_prune ON acta.standing (ns, prune_at, job) WHERE prune_at IS NOT NULL;

-- The `<limit>:<partition>` of a job that was claimed or held back under limits; empty under the overall limit alone.
ALTER TABLE acta.standing ADD COLUMN limit_key text COLLATE "C";
CREATE INDEX standing_slots ON acta.standing (ns, limit_key) WHERE state IN (3, 4) AND limit_key IS NOT NULL;
CREATE TABLE acta.throttles (
    ns          integer NOT NULL,
    limit_key   text COLLATE "C" NOT NULL,
    until_us    bigint NOT NULL,
    interval_us bigint NOT NULL,
    PRIMARY KEY (ns, limit_key)
) WITH (fillfactor = 50);

-- The claim indexes and watermarks are per job name, so that a claim never reads another name's backlog.
DROP INDEX acta.standing_fresh, acta.standing_late;
CREATE INDEX standing_fresh ON acta.standing (ns, name, priority DESC, place) WHERE state = 1 AND flags & 259 = 256;
CREATE INDEX standing_late ON acta.standing (ns, name, priority DESC, place) WHERE state = 1 AND flags & 259 = 0 AND limit_key IS NULL;
CREATE INDEX standing_parked ON acta.standing (ns, name, limit_key, priority DESC, place)
WHERE state = 1 AND flags & 259 = 0 AND limit_key IS NOT NULL;
DELETE FROM acta.lines;
ALTER TABLE acta.lines ADD COLUMN name integer NOT NULL, DROP CONSTRAINT lines_pkey, ADD PRIMARY KEY (ns, name, priority);
INSERT INTO acta.lines (ns, name, priority, floor)
SELECT DISTINCT ns, name, priority, 0 FROM acta.standing WHERE state = 1 AND flags & 256 <> 0;

-- A state change that a settle or a recovery has decided on, for acta._apply.
CREATE TYPE acta.transition AS (
    nth        integer,   -- its position in the wave
    at         tid,       -- the locked row
    job        bigint,
    lane       bigint,
    flags      smallint,  -- before the change
    from_state smallint,
    to_state   smallint,
    business   boolean,   -- it ends as a business exception
    due_at     bigint,    -- the end of a delay, or the deadline of a wait
    refund     boolean,   -- the attempt does not count
    digest     bigint,    -- of the outcome; null in a recovery
    fence      bigint,
    holder     text,
    event      text,
    output     text,
    exception  text,
    signal     text
);
