-- Uploads and attachments. A file has either a job or a time at which it is removed.
CREATE TABLE acta_attachments (
    id         TEXT PRIMARY KEY,
    queue      TEXT NOT NULL,
    name       TEXT NOT NULL,
    sha256     TEXT NOT NULL,                -- empty until the upload is finished
    size       INTEGER NOT NULL,
    job        INTEGER,
    fence      INTEGER,                      -- of the claim that added it; null for an input
    created_at INTEGER NOT NULL,
    expires_at INTEGER,
    CHECK ((job IS NULL) <> (expires_at IS NULL))
) STRICT, WITHOUT ROWID;
CREATE INDEX acta_attachments_job ON acta_attachments (job) WHERE job IS NOT NULL;
CREATE INDEX acta_attachments_expiry ON acta_attachments (expires_at) WHERE expires_at IS NOT NULL;

CREATE TABLE acta_attachment_chunks (
    id    TEXT NOT NULL,
    nth   INTEGER NOT NULL,
    bytes BLOB NOT NULL,
    PRIMARY KEY (id, nth)
) STRICT;
