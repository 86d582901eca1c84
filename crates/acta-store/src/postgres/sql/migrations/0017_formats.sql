-- The ledger's format, and the oldest one whose releases may use it (acta-core: Format). `migrate` sets both.
ALTER TABLE acta.ledger ADD COLUMN format integer NOT NULL DEFAULT 3, ADD COLUMN oldest_format integer NOT NULL DEFAULT 3;

-- How far unfinished migrations have come. `position` is the last key that a rewrite has passed.
CREATE TABLE acta.migration_steps (
    version  integer NOT NULL,
    step     text NOT NULL,
    position bigint,
    is_done  boolean NOT NULL DEFAULT true,
    PRIMARY KEY (version, step)
);
