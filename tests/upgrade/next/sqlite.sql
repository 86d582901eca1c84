-- The migration of an imagined next release.
ALTER TABLE acta_jobs ADD COLUMN rehearsed INTEGER;
ALTER TABLE acta_standing ADD COLUMN rehearsed INTEGER;
ALTER TABLE acta_namespaces ADD COLUMN rehearsed INTEGER;
CREATE INDEX acta_rehearsed ON acta_standing (rehearsed) WHERE rehearsed IS NOT NULL;
