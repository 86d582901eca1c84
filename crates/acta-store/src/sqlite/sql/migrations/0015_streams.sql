-- The streams of jobs, in chunks (acta-core: model::stream).
CREATE TABLE acta_streams (
    root        TEXT NOT NULL,
    number      INTEGER NOT NULL,
    job         INTEGER NOT NULL,
    id          TEXT NOT NULL,     -- of the job
    fence       INTEGER NOT NULL,
    batch       INTEGER NOT NULL,
    total       INTEGER NOT NULL,
    is_landmark INTEGER NOT NULL,
    kind        INTEGER NOT NULL,
    step        TEXT NOT NULL,
    count       INTEGER NOT NULL,
    size        INTEGER NOT NULL,
    body        TEXT NOT NULL,
    PRIMARY KEY (root, number)
) STRICT;
CREATE INDEX acta_streams_job ON acta_streams (job, number);
CREATE INDEX acta_streams_landmarks ON acta_streams (job, number) WHERE is_landmark;
