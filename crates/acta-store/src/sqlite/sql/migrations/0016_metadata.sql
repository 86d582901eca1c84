-- Finds jobs by their metadata.
CREATE TABLE acta_metadata (
    job      INTEGER NOT NULL,
    key      TEXT NOT NULL,
    value    TEXT NOT NULL,
    ns       INTEGER NOT NULL,
    is_child INTEGER NOT NULL,
    PRIMARY KEY (job, key)
) STRICT, WITHOUT ROWID;
CREATE INDEX acta_metadata_entry ON acta_metadata (ns, key, value, is_child, job);

-- An earlier release would neither add nor erase these rows, so there are none while the ledger admits one.
CREATE TRIGGER acta_metadata_start AFTER UPDATE OF oldest_format ON acta_ledger
WHEN old.oldest_format < 26 AND new.oldest_format >= 26
BEGIN
    INSERT OR IGNORE INTO acta_metadata (job, key, value, ns, is_child)
    SELECT j.job, m.key, m.value, j.ns, json_type(j.attributes, '$.parent') IS NOT NULL
    FROM acta_jobs j, json_each(CASE WHEN json_valid(j.attributes) THEN j.attributes ELSE '{}' END, '$.metadata') m
    WHERE j.attributes IS NOT NULL AND m.type = 'text';
END;
