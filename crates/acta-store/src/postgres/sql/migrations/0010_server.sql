-- QueuePolicy as JSON.
ALTER TABLE acta.namespaces ADD COLUMN policy jsonb NOT NULL DEFAULT '{}';

-- Schedules, tokens, drains and other small documents.
CREATE TABLE acta.records (
    kind       text COLLATE "C" NOT NULL,
    key        text COLLATE "C" NOT NULL,
    value      text NOT NULL,
    expires_at bigint NOT NULL,
    PRIMARY KEY (kind, key)
);
CREATE INDEX records_expiry ON acta.records (expires_at);

-- Job logs in chunks. `ends_at` is the length of the log in bytes, up to and including the chunk.
CREATE TABLE acta.logs (
    job     bigint NOT NULL,
    ends_at bigint NOT NULL,
    chunk   text NOT NULL,
    PRIMARY KEY (job, ends_at)
);

-- For job search. Flag 16 marks a business exception. The expression and the predicate, which is always true, keep the
-- planner from choosing this index for other queries, or another index for searches.
DROP INDEX acta.standing_unsuccessful;
CREATE INDEX standing_status ON acta.standing (ns, (state + (flags & 16)), name, (job + 0)) WHERE attempts >= 0;
CREATE INDEX jobs_created ON acta.jobs ((job >> 12), created_at);
