-- The limits have changed, and jobs may still be parked under the earlier ones. Claims unpark them in rounds.
ALTER TABLE acta.namespaces ADD COLUMN unparking boolean NOT NULL DEFAULT false;

-- Every job leaves dead entries in the indexes that claims read. By default they could reach a fifth of the whole history.
ALTER TABLE acta.standing SET (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_limit = 1000);
