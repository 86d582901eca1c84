-- Records that functions write: the receipts of claims (acta-core: interface::receipt) and trial writes.

CREATE OR REPLACE FUNCTION acta._remove_expired_records(now_ms bigint) RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
BEGIN
    DELETE FROM records WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM records WHERE expires_at <= now_ms ORDER BY expires_at LIMIT 100 FOR UPDATE SKIP LOCKED));
END $$;

-- Whether a claim with this key has taken jobs. Waits for one that is in progress.
CREATE OR REPLACE FUNCTION acta._has_receipt(of_key text, now_ms bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_advisory_xact_lock({RECORD_LOCK}, hashtext(of_key));
    RETURN ((SELECT r.expires_at FROM acta.records r WHERE r.kind = 'claim' AND r.key = of_key)
            > acta._now(now_ms)) IS TRUE;
END $$;

CREATE OR REPLACE FUNCTION acta._keep_receipt(of_key text, claimed bigint[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO acta.records (kind, key, value, expires_at)
    SELECT 'claim', of_key,
           json_agg(json_build_array((SELECT j.id FROM acta.jobs j WHERE j.job = s.job), s.fence)
                    ORDER BY s.priority DESC, s.place),
           max(s.lease_expires_at)
    FROM acta.standing s WHERE s.job = ANY (claimed)
    ON CONFLICT (kind, key) DO UPDATE SET value = excluded.value, expires_at = excluded.expires_at;
    PERFORM acta._remove_expired_records(now_ms);
END $$;

-- Makes the commit wait for synchronous standbys even if the transaction has changed nothing. An answer such as
-- "already done" rests on an earlier commit, whose own wait may have been cut short.
CREATE OR REPLACE FUNCTION acta._await_standbys() RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF pg_current_xact_id_if_assigned() IS NULL AND current_setting('synchronous_standby_names') <> '' THEN
        PERFORM acta._write_nothing(0);
    END IF;
END $$;

-- Writes and deletes text that does not compress.
CREATE OR REPLACE FUNCTION acta._write_nothing(bytes integer) RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    written tid;
BEGIN
    INSERT INTO records (kind, key, value, expires_at)
    SELECT 'probe', pg_backend_pid(), string_agg(encode(sha512(int4send(n)), 'hex'), ''), 0
    FROM generate_series(0, bytes / 128) n
    RETURNING ctid INTO written;
    DELETE FROM records WHERE ctid = written;
END $$;

CREATE OR REPLACE FUNCTION acta._try_write(bytes integer) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acta._begin(true);
    -- Checks the privilege.
    UPDATE acta.standing SET flags = flags WHERE false;
    PERFORM acta._write_nothing(bytes);
END $$;
