-- The public functions for a step that commits with its caller's transaction.
--
-- They only write to acta.open_steps. The job is locked and the step added by a trigger at the commit, when the client
-- has no further say. So even a frozen client holds up no heartbeat, cancel or later claim.
--
-- A SERIALIZABLE transaction locks the index pages that it reads, and the steps of unrelated jobs share those pages.
-- So that those do not conflict, such a transaction searches neither acta.steps nor acta.open_steps.

CREATE OR REPLACE FUNCTION acta._demand_step(queue text, id text, fence bigint, step text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acta._queue_path(queue), acta._demand('id', id, acta._id_fault(id)),
            acta._demand('fence', NULL,
                         CASE WHEN fence IS NULL THEN 'is missing; pass the fence returned by the claim' END),
            acta._demand('step', step, CASE
                WHEN (octet_length(step) BETWEEN 1 AND 256) IS NOT TRUE OR step ~ '^(wait|acta\.spawn):'
                THEN 'must be 1 to 256 bytes and must not start with "wait:" or "acta.spawn:", which are reserved' END);
END $$;

-- Like acta._parent_claim, without any lock.
CREATE OR REPLACE FUNCTION acta._step_claim(
    queue text, id text, given_fence bigint,
    OUT fault text, OUT state smallint, OUT fence bigint, OUT holder text, OUT job bigint
)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
#variable_conflict use_column
DECLARE
    space constant namespaces := _namespace(queue);
    at_row constant bigint := (SELECT j.job FROM _find(space.ns, _row_of(_step_claim.id), _step_claim.id) j);
BEGIN
    SELECT coalesce(_fence_fault(s.fence, s.claimed_by, given_fence, NULL), CASE WHEN NOT {IS_HELD} THEN 'lost' END),
           s.state, s.fence, s.claimed_by, s.job
    INTO fault, state, fence, holder, job FROM (SELECT) one LEFT JOIN standing s ON s.job = at_row;
END $$;

-- The row of the job, if the arguments are valid and the claim holds.
CREATE OR REPLACE FUNCTION acta._job_of_step(queue text, id text, fence bigint, step text) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    claim record;
BEGIN
    PERFORM acta._demand_step(queue, id, fence, step);
    claim := acta._step_claim(acta._queue_path(queue), id, fence);
    PERFORM acta._refuse_claim(queue, id, fence, claim.fault, claim.state, claim.fence, claim.holder);
    RETURN claim.job;
END $$;

CREATE OR REPLACE FUNCTION acta._refuse_if_cancelled(of_job bigint, id text) RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
BEGIN
    PERFORM _refuse('cancelled', format('job %s is being cancelled', id), 'job', id,
                    hint => 'roll back, and then call acta.cancelled')
    FROM standing s WHERE s.job = of_job AND s.flags & {CANCEL_REQUESTED} <> 0;
END $$;

CREATE OR REPLACE FUNCTION acta._is_serializable() RETURNS boolean
LANGUAGE sql STABLE AS $$ SELECT current_setting('transaction_isolation') = 'serializable' $$;

-- Where a SERIALIZABLE transaction has its open steps. Like the rows, the setting is rolled back with a savepoint.
CREATE OR REPLACE FUNCTION acta._open_step_rows() RETURNS jsonb
LANGUAGE sql STABLE AS $$ SELECT coalesce(nullif(current_setting('acta.open_steps', true), ''), '{}')::jsonb $$;

CREATE OR REPLACE FUNCTION acta._remember_open_step(id text, step text, at tid) RETURNS text
LANGUAGE sql AS $$
    SELECT set_config('acta.open_steps',
                      (acta._open_step_rows() || jsonb_build_object(id || ' ' || step, at::text))::text, true)
    WHERE acta._is_serializable()
$$;

-- The row of a step that has begun in this transaction.
CREATE OR REPLACE FUNCTION acta._open_step(id text, step text) RETURNS tid
LANGUAGE plpgsql {INDEX_PLANS} AS $$
BEGIN
    IF _is_serializable() THEN
        RETURN _open_step_rows() ->> (id || ' ' || step);
    END IF;
    RETURN (SELECT o.ctid FROM open_steps o WHERE o.id = _open_step.id AND o.name = step);
END $$;

-- Whether a step is saved, or has begun in this transaction. In that case `value` is null until it has ended.
CREATE OR REPLACE FUNCTION acta._find_step(of_job bigint, id text, step text, OUT is_found boolean, OUT value text)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    at constant tid := _open_step(id, step);
BEGIN
    SELECT o.value INTO value FROM open_steps o WHERE o.ctid = at;
    is_found := FOUND;
    IF is_found THEN
        RETURN;
    ELSIF _is_serializable() THEN
        -- An insertion that is rolled back finds a duplicate without locking a page.
        BEGIN
            INSERT INTO steps (job, name, value) VALUES (of_job, step, 'null') ON CONFLICT DO NOTHING;
            IF FOUND THEN
                RAISE no_data_found;
            END IF;
        EXCEPTION WHEN no_data_found THEN
            RETURN;
        END;
    END IF;
    SELECT t.value INTO value FROM steps t WHERE t.job = of_job AND t.name = _find_step.step;
    is_found := FOUND;
END $$;

-- Tells a handler that calls a step's name again whether its last call was rolled back.
CREATE OR REPLACE FUNCTION acta._has_step(queue text, id text, fence bigint, step text) RETURNS boolean
LANGUAGE sql AS $$ SELECT (acta._find_step(acta._job_of_step(queue, id, fence, step), id, step)).is_found $$;

CREATE OR REPLACE FUNCTION acta.begin_step(queue text, id text, fence bigint, step text,
                                           OUT saved boolean, OUT value json)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    at_row bigint;
    at tid;
BEGIN
    -- This refuses the transaction now, before the step's work, and not only at the commit.
    PERFORM _demand('session_replication_role', 'replica', 'switches off the trigger that saves a step')
    WHERE current_setting('session_replication_role') = 'replica';
    at_row := _job_of_step(queue, id, fence, step);
    SELECT f.is_found, f.value INTO saved, value FROM _find_step(at_row, id, step) f;
    IF NOT saved THEN
        PERFORM _refuse_if_cancelled(at_row, id);
        PERFORM _require_room(at_row, step) WHERE NOT _is_serializable();
        INSERT INTO open_steps (job, fence, started_at, queue, id, name)
        VALUES (at_row, fence, _now(NULL), _queue_path(queue), id, step) RETURNING ctid INTO at;
        PERFORM _remember_open_step(id, step, at);
    ELSIF value IS NULL THEN
        PERFORM _refuse('refused', format('the step %L has already begun in this transaction', step), 'step', step);
    END IF;
END $$;
COMMENT ON FUNCTION acta.begin_step(text, text, bigint, text)
IS 'Returns the saved result of a step. If there is none, do its work and call acta.save_step in this transaction.';

CREATE OR REPLACE FUNCTION acta.save_step(queue text, id text, fence bigint, step text, value json DEFAULT NULL)
RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    result constant text := coalesce(_json_text(value), 'null');
    at_row constant bigint := _job_of_step(queue, id, fence, step);
    at tid := _open_step(id, step);
BEGIN
    PERFORM _demand('the result of the step', step, _json_fault(result));
    UPDATE open_steps o SET value = result, ended_at = _now(NULL)
    WHERE o.ctid = at AND o.value IS NULL RETURNING o.ctid INTO at;
    IF NOT FOUND THEN
        PERFORM _refuse('refused', format('the step %L has not begun in this transaction', step), 'step', step,
                        hint => 'call acta.begin_step first, and do not commit or roll back in between');
    END IF;
    PERFORM _remember_open_step(id, step, at), _refuse_if_cancelled(at_row, id);
END $$;
COMMENT ON FUNCTION acta.save_step(text, text, bigint, text, json)
IS 'Saves the result of a step when this transaction commits. The commit fails if the claim is lost by then.';

-- The ids of this transaction and of the savepoint that has saved a step. With them, any connection can tell whether
-- the step was rolled back. A row has only the low half of its id.
CREATE OR REPLACE FUNCTION acta._step_transaction(id text, step text) RETURNS text
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    whole constant bigint := pg_current_xact_id()::text;
    at constant tid := _open_step(id, step);
BEGIN
    RETURN (SELECT whole || ':' || (whole + ((o.xmin::text::bigint - whole) & 4294967295))
            FROM open_steps o WHERE o.ctid = at);
END $$;

-- Keeps the claim of a step from ending before the commit, and fails if it has ended.
CREATE OR REPLACE FUNCTION acta._hold_claim_of(step acta.open_steps) RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    claim record;
BEGIN
    IF current_setting('transaction_isolation') = 'read committed' THEN
        claim := _parent_claim(step.queue, step.id, step.fence, NULL, locks => true);
    ELSE
        -- The snapshot may be old, so this relies on the serialization failure of locking a row that has changed since.
        -- Whatever ends or cancels a claim locks its row FOR UPDATE, which counts as a change of its key. Heartbeats
        -- and reports lock it FOR NO KEY UPDATE, and so do not fail the step.
        PERFORM pg_advisory_xact_lock_shared({LEDGER_LOCK}, 2);
        PERFORM FROM standing s WHERE s.job = step.job FOR KEY SHARE;
        PERFORM _refuse('closed', 'the ledger is read-only: ' || g.openness, 'openness', g.openness)
        FROM ledger g WHERE NOT g.is_open;
        claim := _step_claim(step.queue, step.id, step.fence);
    END IF;
    PERFORM _refuse_claim(step.queue, step.id, step.fence, claim.fault, claim.state, claim.fence, claim.holder),
            _refuse_if_cancelled(step.job, step.id);
END $$;

-- Adds a step that has ended in the application's transaction. In a SERIALIZABLE one, it is not counted.
CREATE OR REPLACE FUNCTION acta._add_open_step(step acta.open_steps) RETURNS void
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    kind constant integer := _step_kind(step.name);
    earlier integer := 0;
BEGIN
    IF NOT _is_serializable() THEN
        PERFORM _require_room(step.job, step.name);
        earlier := (_step_counts(step.job))[kind];
    END IF;
    INSERT INTO steps (job, name, value, step_kind, ordinal, fence, started_at, ended_at)
    SELECT s.job, step.name, step.value, kind, earlier + 1, step.fence, greatest(step.started_at, s.claimed_at),
           greatest(step.ended_at, s.claimed_at)
    FROM standing s WHERE s.job = step.job
    ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        PERFORM _refuse('refused', format('another transaction has saved the step %L', step.name), 'step', step.name);
    END IF;
END $$;

-- SET CONSTRAINTS fires this trigger too, and PostgreSQL does not say which of the two it is. So the trigger defers
-- itself again. After SET CONSTRAINTS that lasts until a later statement, whereas a commit fires it again at once.
CREATE OR REPLACE FUNCTION acta._commit_step() RETURNS trigger
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    at tid := _open_step(NEW.id, NEW.name);
    pending open_steps;
BEGIN
    SELECT * INTO STRICT pending FROM open_steps o WHERE o.ctid = at;
    pending.checks := CASE WHEN pending.checked_at = statement_timestamp() THEN pending.checks ELSE 0 END;
    -- A step that has ended goes once more behind the application's own deferred checks, which may wait for locks.
    IF pending.checks < (CASE WHEN pending.value IS NULL THEN 100 ELSE 1 END) THEN
        SET CONSTRAINTS step_commit DEFERRED;
        UPDATE open_steps o SET is_last = true, checked_at = statement_timestamp(), checks = pending.checks + 1
        WHERE o.ctid = at RETURNING o.ctid INTO at;
        PERFORM _remember_open_step(NEW.id, NEW.name, at);
        RETURN NULL;
    ELSIF pending.value IS NULL THEN
        PERFORM _refuse('refused', format('the transaction cannot commit in the middle of the step %L', NEW.name),
                        'step', NEW.name, hint => 'open the transaction before the step, and commit it after the step');
    END IF;
    DELETE FROM open_steps o WHERE o.ctid = at;
    PERFORM _hold_claim_of(pending) WHERE NOT pending.is_settled;
    PERFORM _add_open_step(pending);
    RETURN NULL;
END $$;

-- Settles in a caller's transaction, whose steps then commit although their claims have ended.
CREATE OR REPLACE FUNCTION acta._end_own_claims(queue text, wave acta.settlement[]) RETURNS acta.settled[]
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    answers constant settled[] := _end_claims(queue, wave);
BEGIN
    UPDATE open_steps o SET is_settled = true
    WHERE o.id = ANY (ARRAY(SELECT a.id FROM unnest(wave, answers) a WHERE a.fault IS NULL));
    RETURN answers;
END $$;
