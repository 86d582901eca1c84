-- The public function for a signal that commits with its caller's transaction (acta-core: Action::Signal).
--
-- It only writes to acta.open_signals. A trigger locks the job at the commit, so that the transaction delays nobody.

CREATE OR REPLACE FUNCTION acta._is_encrypted(value text) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN strpos(value, '"acta.encrypted"') > 0 THEN value::json -> 'acta.encrypted' IS NOT NULL
                ELSE false END
$$;

-- The job with this id, or else the only one with this key. A key cannot stand in for a pruned job's generated id.
CREATE OR REPLACE FUNCTION acta._by_id_or_key(space acta.namespaces, given text) RETURNS acta.jobs
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    matches jobs[] := ARRAY(SELECT j FROM _find(space.ns, _row_of(given), given) j);
BEGIN
    IF cardinality(matches) = 0 AND given !~ '(-item|^job-.*)-[^-]{8,}-[^-]{4,}$' THEN
        matches := ARRAY(SELECT j FROM jobs j WHERE j.ns = space.ns AND j.key = given LIMIT 2);
    END IF;
    IF cardinality(matches) = 0 THEN
        PERFORM _refuse('missing', format('there is no job %s in queue %s', given, space.path), 'job', given);
    ELSIF cardinality(matches) > 1 THEN
        PERFORM _refuse('refused', format('several jobs have the key %L, so give an id', given), 'key', given);
    END IF;
    RETURN matches[1];
END $$;

CREATE OR REPLACE FUNCTION acta.signal(queue text, job text, name text, payload json DEFAULT NULL) RETURNS text
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    sent constant text := coalesce(_json_text(payload), 'null');
    space constant namespaces := _open(_queue_path(queue), true, false);
    target jobs;
BEGIN
    PERFORM _demand('session_replication_role', 'replica', 'switches off the trigger that sends a signal')
    WHERE current_setting('session_replication_role') = 'replica';
    PERFORM _demand('job', job, _label_fault(coalesce(job, ''))), _demand('payload', NULL, _json_fault(sent)),
            _demand('name', name, CASE
                WHEN name IN {FOR_CHILDREN} OR name IN {FOR_ANY_SIGNAL} OR name = {FOR_DEPENDENCIES}
                THEN 'is reserved for the ledger' ELSE _name_fault(coalesce(name, '')) END);
    target := _by_id_or_key(space, job);
    PERFORM _refuse('refused', format('job %s is %s: it takes no further signal', target.id, _state_name(s.state)),
                    'job', target.id)
    FROM standing s WHERE s.job = target.job AND s.state >= {SUCCEEDED};
    IF sent <> 'null' AND _is_encrypted(target.payload) AND NOT _is_encrypted(sent) THEN
        PERFORM _refuse('refused', format('job %s is encrypted, and this payload is not', target.id), 'job', target.id,
                        hint => 'send the signal without a payload, or from a client that has the key');
    END IF;
    INSERT INTO open_signals (job, queue, id, name, payload) VALUES (target.job, space.path, target.id, name, sent);
    RETURN target.id;
END $$;
COMMENT ON FUNCTION acta.signal(text, text, text, json)
IS 'Sends a signal to the job with this id or key when the transaction commits. Returns the job''s id.';

-- A job that has finished since the call keeps the signal as an unread one.
CREATE OR REPLACE FUNCTION acta._send_signal(sent acta.open_signals) RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    space constant namespaces := _open(sent.queue, true, false);
    now_ms constant bigint := _now(NULL);
    m move;
BEGIN
    SELECT s.job, s.ctid, s.flags, s.state, s.fence INTO m.job, m.at, m.flags, m.from_state, m.fence
    FROM standing s WHERE s.job = sent.job;
    IF NOT FOUND THEN
        PERFORM _refuse('missing', format('job %s was deleted before its signal committed', sent.id), 'job', sent.id);
    END IF;
    UPDATE details d SET wait = NULL
    WHERE d.job = sent.job AND m.from_state = {WAITING} AND (d.wait = sent.name OR d.wait IN {FOR_ANY_SIGNAL});
    IF FOUND THEN
        SELECT {READY}, false, false, false INTO m.to_state, m.refund, m.business, m.drew;
        PERFORM _apply(space, ARRAY[m], now_ms);
        PERFORM _log_wait(sent.job, sent.name, sent.payload, ended => now_ms), _drop_empty_details(ARRAY[sent.job]);
    ELSE
        INSERT INTO signals (job, name, payload) VALUES (sent.job, sent.name, sent.payload);
    END IF;
    INSERT INTO events (ns, job, at, kind, reason) VALUES (space.ns, sent.job, now_ms, 'signalled', sent.name);
END $$;

-- Its first firing sends all signals of the transaction. It locks their jobs, with those of its steps, in the
-- order in which a settle does.
CREATE OR REPLACE FUNCTION acta._commit_signals() RETURNS trigger
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    sent open_signals;
BEGIN
    IF EXISTS (SELECT FROM open_signals o WHERE o.signal = NEW.signal) THEN
        PERFORM FROM standing s
        WHERE s.job = ANY (ARRAY(SELECT o.job FROM open_signals o WHERE o.signal >= NEW.signal
                                UNION ALL SELECT t.job FROM open_steps t))
        ORDER BY s.job FOR NO KEY UPDATE;
        FOR sent IN SELECT * FROM open_signals o WHERE o.signal >= NEW.signal ORDER BY o.signal LOOP
            PERFORM _send_signal(sent);
        END LOOP;
        DELETE FROM open_signals o WHERE o.signal >= NEW.signal;
    END IF;
    RETURN NULL;
END $$;
