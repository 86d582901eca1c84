-- One row for each job (`source`) that `job` waits for: a dependency or a child. It is derived from attributes and steps.
CREATE TABLE acta.links (
    job       bigint NOT NULL,
    source    bigint,                        -- null if it is missing
    ns        integer NOT NULL,
    source_ns integer,
    position  integer NOT NULL,
    status    smallint NOT NULL,             -- of the source: 0 unfinished, a final state, or 9 missing
    is_child  boolean NOT NULL,
    source_id text COLLATE "C" NOT NULL,
    PRIMARY KEY (job, is_child, position)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_limit = 1000);
-- The predicate keeps a search by `job` off this index, which the planner would choose while the table is small.
CREATE INDEX links_source ON acta.links (source, is_child, job) WHERE source IS NOT NULL;
CREATE INDEX links_open ON acta.links (job, is_child, position) WHERE status = 0;
CREATE INDEX links_failed ON acta.links (job, position) WHERE NOT is_child AND status > 6;

-- The jobs that their queue must look at again. Rows may repeat, so that no writer waits for another. With `source`, the status
-- of that link must be read again first.
CREATE TABLE acta.notices (
    job    bigint NOT NULL,
    source bigint,
    ns     integer NOT NULL
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000);
CREATE INDEX notices_queue ON acta.notices (ns, job);
ALTER TABLE acta.notices REPLICA IDENTITY FULL;
