-- Finds jobs by their metadata: a row for each entry (see acta._metadata_digest).
CREATE TABLE acta.metadata (
    digest bigint NOT NULL,
    job    bigint NOT NULL,
    PRIMARY KEY (digest, job)
);
CREATE INDEX metadata_job ON acta.metadata (job);

-- step: rewrite jobs.job
SELECT acta._index_metadata(array_agg(job)) FROM acta.jobs
WHERE job > $1 AND job <= $2 AND strpos(attributes, '"metadata"') > 0;
