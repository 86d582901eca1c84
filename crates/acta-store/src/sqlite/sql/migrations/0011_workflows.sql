-- One row for each job (`source`) that `job` waits for: a dependency or a child. It is derived from attributes and steps.
CREATE TABLE acta_links (
    job       INTEGER NOT NULL,
    is_child  INTEGER NOT NULL CHECK (is_child IN (0, 1)),
    position  INTEGER NOT NULL,
    ns        INTEGER NOT NULL,
    source    INTEGER,                       -- null if it is missing
    source_ns INTEGER,
    status    INTEGER NOT NULL,              -- of the source: 0 unfinished, a final state, or 9 missing
    source_id TEXT NOT NULL,
    PRIMARY KEY (job, is_child, position)
) STRICT, WITHOUT ROWID;
CREATE INDEX acta_links_source ON acta_links (source, is_child, job);
CREATE INDEX acta_links_open ON acta_links (job, is_child, position) WHERE status = 0;
CREATE INDEX acta_links_failed ON acta_links (job, position) WHERE is_child = 0 AND status > 6;

-- The jobs that their queue must look at again, because a linked job has changed.
CREATE TABLE acta_notices (
    ns  INTEGER NOT NULL,
    job INTEGER NOT NULL,
    PRIMARY KEY (ns, job)
) STRICT, WITHOUT ROWID;
