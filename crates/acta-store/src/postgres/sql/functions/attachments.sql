-- Uploads and attachments.

-- Gives new jobs the uploads that their attributes list (acta-core: take_inputs).
CREATE OR REPLACE FUNCTION acta._take_uploads(of_queue text, placed acta.placed[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    wanted record;
    taken record;
BEGIN
    FOR wanted IN
        SELECT p.job, u.id FROM unnest(placed) p, jsonb_array_elements_text(p.attributes -> 'attachments') u (id)
    LOOP
        UPDATE acta.attachments a SET job = wanted.job, expires_at = NULL
        WHERE a.id = wanted.id AND a.queue = of_queue AND a.sha256 <> '' AND a.expires_at + 0 > now_ms
        RETURNING a.name, a.folded INTO taken;
        IF NOT FOUND THEN
            PERFORM acta._refuse_link('attachments', wanted.id, 'is no finished upload of this queue: it may have '
                                      'expired, or belong to another job; upload the file again');
        ELSIF (SELECT count(*) FROM acta.attachments a WHERE a.job = wanted.job AND a.folded = taken.folded) > 1 THEN
            PERFORM acta._refuse_link('attachments', taken.name, 'is the name of two files; rename one');
        END IF;
    END LOOP;
END $$;

-- Deletes up to `most` chunks of expired files, and the files that have none left. Returns whether more may remain.
CREATE OR REPLACE FUNCTION acta._purge_files(most integer, now_ms bigint) RETURNS boolean
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    expired text[];
    deleted integer;
BEGIN
    now_ms := _now(now_ms);
    IF NOT EXISTS (SELECT FROM attachments a WHERE a.expires_at <= now_ms) THEN
        RETURN false;
    END IF;
    PERFORM _begin(true);
    expired := ARRAY(SELECT a.id FROM attachments a WHERE a.expires_at <= now_ms
                     ORDER BY a.expires_at LIMIT most FOR UPDATE SKIP LOCKED);
    DELETE FROM attachment_chunks WHERE ctid = ANY (ARRAY(
        SELECT c.ctid FROM attachment_chunks c WHERE c.id = ANY (expired) LIMIT most));
    GET DIAGNOSTICS deleted = ROW_COUNT;
    DELETE FROM attachments a
    WHERE a.id = ANY (expired) AND (SELECT c.nth FROM attachment_chunks c WHERE c.id = a.id LIMIT 1) IS NULL;
    -- So that a call that has read the time earlier cannot take a file that has lost chunks.
    UPDATE attachments a SET expires_at = 0 WHERE a.id = ANY (expired) AND a.expires_at <> 0;
    RETURN most IN (deleted, cardinality(expired));
END $$;
