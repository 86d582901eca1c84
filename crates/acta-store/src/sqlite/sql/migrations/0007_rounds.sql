-- The limits have changed, and jobs may still be parked under the earlier ones. Claims unpark them in rounds.
ALTER TABLE acta_namespaces ADD COLUMN unparking INTEGER NOT NULL DEFAULT 0;

-- An empty claim finds the next due time of its job names without reading past other or suspended jobs.
CREATE INDEX acta_due_named ON acta_standing (ns, name, due_at) WHERE due_at IS NOT NULL AND aside IS NULL;
