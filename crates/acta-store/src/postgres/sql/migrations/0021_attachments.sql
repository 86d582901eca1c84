-- Uploads and attachments. A file has either a job or a time at which it is removed.
CREATE TABLE acta.attachments (
    size       bigint NOT NULL,
    job        bigint,
    fence      bigint,                       -- of the claim that added it; null for an input
    created_at bigint NOT NULL,
    expires_at bigint,
    id         text COLLATE "C" PRIMARY KEY,
    queue      text COLLATE "C" NOT NULL,
    name       text NOT NULL,
    folded     text NOT NULL,                -- the name in lower case, which `lower` would make depend on the locale
    sha256     text NOT NULL,                -- empty until the upload is finished
    CHECK ((job IS NULL) <> (expires_at IS NULL))
);
CREATE INDEX attachments_job ON acta.attachments (job) WHERE job IS NOT NULL;
CREATE INDEX attachments_expiry ON acta.attachments (expires_at) WHERE expires_at IS NOT NULL;

CREATE TABLE acta.attachment_chunks (
    nth   integer NOT NULL,
    id    text COLLATE "C" NOT NULL,
    bytes bytea NOT NULL,
    PRIMARY KEY (id, nth)
);
-- Most documents are compressed already.
ALTER TABLE acta.attachment_chunks ALTER bytes SET STORAGE EXTERNAL;
