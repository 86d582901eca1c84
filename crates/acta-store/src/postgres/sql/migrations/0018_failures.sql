-- acta-core: Measures, in the order of its fields. Restarts are left out here, because they follow from the amounts.
ALTER TABLE acta.changes ADD COLUMN measures bigint[];
ALTER TABLE acta.minutes
    ADD COLUMN retried bigint NOT NULL DEFAULT 0,
    ADD COLUMN waits bigint NOT NULL DEFAULT 0,
    ADD COLUMN wait_ms bigint NOT NULL DEFAULT 0,
    ADD COLUMN runs bigint NOT NULL DEFAULT 0,
    ADD COLUMN run_ms bigint NOT NULL DEFAULT 0,
    ADD COLUMN restarted bigint NOT NULL DEFAULT 0;

-- The queue of a failure that is marked as handled, so that those can be counted. The mark is among the job's attributes.
ALTER TABLE acta.details ADD COLUMN handled_in integer;

-- step: index details_handled
CREATE INDEX details_handled ON acta.details (handled_in) WHERE handled_in IS NOT NULL;

-- step: index details_failed
CREATE INDEX details_failed ON acta.details (job) WHERE exception IS NOT NULL;
