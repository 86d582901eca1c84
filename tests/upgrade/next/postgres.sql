-- The migration of an imagined next release, with a step of each kind. It widens everything that a later release could.
DO $$
DECLARE
    entry regclass;
BEGIN
    FOR entry IN SELECT c.oid FROM pg_class c WHERE c.relnamespace = 'acta'::regnamespace AND c.relkind = 'r' LOOP
        EXECUTE format('ALTER TABLE %s ADD COLUMN rehearsed integer', entry);
    END LOOP;
    EXECUTE format('CREATE OR REPLACE VIEW acta.whole AS SELECT w.*, 0 AS total, 0 AS nth FROM (%s) w',
                   rtrim(pg_get_viewdef('acta.whole'), ';'));
END $$;
CREATE TABLE acta.rehearsals (job bigint PRIMARY KEY, obsolete integer);

-- step: index jobs_rehearsed
CREATE INDEX jobs_rehearsed ON acta.jobs (md5(id), rehearsed);

-- step: rewrite standing.job
-- It counts, so that a row that was rewritten twice shows.
UPDATE acta.standing SET rehearsed = coalesce(rehearsed, 0) + 1 WHERE job > $1 AND job <= $2;

-- step: contract
ALTER TABLE acta.rehearsals DROP COLUMN obsolete;
