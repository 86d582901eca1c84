-- The ledger's format, and the oldest one whose releases may use it (acta-core: Format). `migrate` sets both.
ALTER TABLE acta_ledger ADD COLUMN format INTEGER NOT NULL DEFAULT 3;
ALTER TABLE acta_ledger ADD COLUMN oldest_format INTEGER NOT NULL DEFAULT 3;
