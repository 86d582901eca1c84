-- Attributes as a JSON object; null for most jobs.
ALTER TABLE acta_jobs ADD COLUMN attributes TEXT;
