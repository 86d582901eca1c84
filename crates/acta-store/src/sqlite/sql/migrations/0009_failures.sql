-- acta-core: Measures.
ALTER TABLE acta_minutes ADD COLUMN retried INTEGER NOT NULL DEFAULT 0;
ALTER TABLE acta_minutes ADD COLUMN waits INTEGER NOT NULL DEFAULT 0;
ALTER TABLE acta_minutes ADD COLUMN wait_ms INTEGER NOT NULL DEFAULT 0;
ALTER TABLE acta_minutes ADD COLUMN runs INTEGER NOT NULL DEFAULT 0;
ALTER TABLE acta_minutes ADD COLUMN run_ms INTEGER NOT NULL DEFAULT 0;
ALTER TABLE acta_minutes ADD COLUMN restarted INTEGER NOT NULL DEFAULT 0;

-- The queue of a failure that is marked as handled, so that those can be counted. The mark is among the job's attributes.
ALTER TABLE acta_details ADD COLUMN handled_in INTEGER;
CREATE INDEX acta_details_handled ON acta_details (handled_in) WHERE handled_in IS NOT NULL;
CREATE INDEX acta_details_failed ON acta_details (job) WHERE exception IS NOT NULL;
