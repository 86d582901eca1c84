-- The streams of jobs, in chunks (acta-core: model::stream).
CREATE TABLE acta.streams (
    job         bigint NOT NULL,
    number      bigint NOT NULL,
    fence       bigint NOT NULL,
    total       integer NOT NULL,
    batch       integer NOT NULL,
    count       integer NOT NULL,
    size        integer NOT NULL,
    kind        smallint NOT NULL,
    is_landmark boolean NOT NULL,
    root        text COLLATE "C" NOT NULL,
    id          text NOT NULL,              -- of the job
    step        text NOT NULL,
    body        text NOT NULL,
    PRIMARY KEY (root, number)
);
CREATE INDEX streams_job ON acta.streams (job, number);
CREATE INDEX streams_landmarks ON acta.streams (job, number) WHERE is_landmark;

-- A chunk that has no place yet.
CREATE TYPE acta.chunk AS (kind smallint, step text, count integer, size integer, body text);

-- The signals of applications' open transactions. As in acta.open_steps, each row is deleted before its commit.
CREATE TABLE acta.open_signals (
    signal  bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    job     bigint NOT NULL,
    queue   text NOT NULL,
    id      text NOT NULL,
    name    text NOT NULL,
    payload text NOT NULL
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000);

-- The trigger needs its function now. The body is installed with the other functions.
CREATE FUNCTION acta._commit_signals() RETURNS trigger
LANGUAGE plpgsql AS $$ BEGIN RAISE EXCEPTION 'the migration of the ledger is unfinished'; END $$;
CREATE CONSTRAINT TRIGGER signal_commit AFTER INSERT ON acta.open_signals
DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION acta._commit_signals();
