-- QueuePolicy as JSON.
ALTER TABLE acta_namespaces ADD COLUMN policy TEXT NOT NULL DEFAULT '{}';

-- Schedules, tokens, drains and other small documents.
CREATE TABLE acta_records (
    kind       TEXT NOT NULL,
    key        TEXT NOT NULL,
    value      TEXT NOT NULL,
    expires_at INTEGER NOT NULL,
    PRIMARY KEY (kind, key)
) STRICT;
CREATE INDEX acta_records_expiry ON acta_records (expires_at);

-- Job logs in chunks. `ends_at` is the length of the log in bytes, up to and including the chunk.
CREATE TABLE acta_logs (
    job     INTEGER NOT NULL,
    ends_at INTEGER NOT NULL,
    chunk   TEXT NOT NULL,
    PRIMARY KEY (job, ends_at)
) STRICT;

-- For job search. Flag 16 marks a business exception.
DROP INDEX acta_unsuccessful;
CREATE INDEX acta_status ON acta_standing (ns, state + (flags & 16), name);
CREATE INDEX acta_jobs_created ON acta_jobs (job >> 12, created_at);

-- Limits. A candidate that its limit held back is parked: it gets its `<limit>:<partition>` and moves to its own index.
ALTER TABLE acta_standing ADD COLUMN limit_key TEXT;
DROP INDEX acta_ready;
CREATE INDEX acta_ready ON acta_standing (ns, name, priority DESC, ready_place) WHERE ready_place IS NOT NULL AND limit_key IS NULL;
CREATE INDEX acta_parked ON acta_standing (ns, name, limit_key, priority DESC, ready_place)
WHERE ready_place IS NOT NULL AND limit_key IS NOT NULL;
CREATE TABLE acta_throttles (
    ns          INTEGER NOT NULL,
    limit_key   TEXT NOT NULL,
    until_us    INTEGER NOT NULL,
    interval_us INTEGER NOT NULL,
    PRIMARY KEY (ns, limit_key)
) STRICT, WITHOUT ROWID;
