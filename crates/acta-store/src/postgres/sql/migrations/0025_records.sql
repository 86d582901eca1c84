-- The records that the functions pass. Processes send the first three, so a change to one of those needs a new type.

-- A job to add (acta-core: JobSpec).
CREATE TYPE acta.new_job AS (
    payload text, name text, lane text, priority integer, run_at bigint, expires_at bigint, lease_ms bigint, key text,
    dedup_key text, while_live boolean, max_attempts integer, retryable boolean, backoff text, traceparent text,
    attributes jsonb
);

-- What a claim asks for (acta-core: Claim).
CREATE TYPE acta.request AS (
    robot     text,
    most      integer,
    lease_ms  bigint,
    names     text[],
    receipt   text,     -- the key under which the claim is recorded; a repeat takes nothing
    admits    boolean,  -- attach pending lane members first; the transaction must hold no row yet
    in_rounds boolean   -- the caller repeats a claim that was cut short
);

-- The end of a claim (acta-core: Settlement).
CREATE TYPE acta.settlement AS (
    job     bigint,  -- the row number in the id
    id      text,
    fence   bigint,
    robot   text,
    outcome smallint,
    digest  bigint,  -- of the outcome
    detail  text,    -- the output, the exception or the signal's name
    time_ms bigint   -- the retry delay, or the end of a wait
);

-- The answers to those three.
CREATE TYPE acta.added AS (id text, created boolean, state smallint, payload_differs boolean);
CREATE TYPE acta.claimed AS (
    job bigint, place bigint, priority smallint, lane_number bigint, flags smallint, attempts integer,
    max_attempts integer, fence bigint, lost_leases integer, run_at bigint, expires_at bigint, lease_expires_at bigint,
    claimed_at bigint, retention_ms bigint, id text, name text, lane text, key text, dedup_key text, payload text,
    created_at bigint, backoff text, lease_ms bigint, traceparent text, attributes text, detail text, timeout_at bigint
);
CREATE TYPE acta.settled AS (fault text, state smallint, run_at bigint, fence bigint, holder text, drew boolean);

-- What the jobs of one enqueue need.
CREATE TYPE acta.batch AS (
    definitions    acta.names[],  -- of their registered names, with the queue's defaults
    positions      jsonb,         -- of those definitions, by name; the empty name stands for none
    has_new_names  boolean,
    has_lanes      boolean,
    has_options    boolean,       -- a priority, a number of attempts or a lease, which must be checked
    has_attributes boolean,
    dedup_keys     integer
);

-- The results of acta._join_lanes for new jobs, unless they are pending.
CREATE TYPE acta.joined AS (is_pending boolean, numbers bigint[], pauses boolean[], states smallint[]);

-- A new job as it is written.
CREATE TYPE acta.placed AS (
    job bigint, name_number integer, max_attempts integer, priority smallint, state smallint, flags smallint,
    lane_number bigint, retention_ms bigint, run_at bigint, expires_at bigint, limit_key text,
    id text, lane text, name text, key text, dedup_key text, lease_ms bigint, backoff text, traceparent text,
    attributes jsonb, payload text
);

-- The `nth` job of a batch runs after `name`, which is an id or the `ref` of the earlier job `item`.
CREATE TYPE acta.edge AS (nth integer, name text, item integer);

-- The lease that a claim gives a job, whose rows in acta.standing and acta.jobs are `at` and `spec_at`.
CREATE TYPE acta.lease AS (at tid, spec_at tid, until bigint, deadline bigint, limit_key text, detail text);

-- A tenant's parked jobs of one name, from after a position; and a job that starts in its tenant's turn.
CREATE TYPE acta.line AS (key text, name integer, after bigint);
CREATE TYPE acta.turn AS (at tid, limit_key text, key text, started integer);

-- What a claim under limits has found at the front of its queue.
CREATE TYPE acta.scan AS (
    rows tid[], limit_keys text[], rooms integer[], fitting bigint,  -- the candidates that fit
    seen bigint, parked bigint, bytes bigint,
    last bigint[]  -- the negated priority and the place of the last candidate read
);

-- The rows that a claim has locked, in its order. `has_stopped`: more must be parked before it can take others.
CREATE TYPE acta.picks AS (rows tid[], limit_keys text[], turns acta.turn[], has_stopped boolean);

-- An outcome from a SQL caller, encoded as in acta.settlement, or the `fault` of its argument `what`.
CREATE TYPE acta.outcome AS (outcome smallint, digest bigint, detail text, time_ms bigint, what text, given text,
                             fault text);

-- The finished jobs that a prune has locked. `keyed` are the rows of those with a deduplication key.
CREATE TYPE acta.prunable AS (jobs bigint[], rows tid[], counters integer[], keyed tid[], has_kept_some boolean);

-- A change of state that a settle, a recovery or a workflow has decided on, for acta._apply.
CREATE TYPE acta.move AS (
    -- The locked row before the change.
    job        bigint,
    at         tid,
    flags      smallint,
    from_state smallint,
    fence      bigint,
    claimed_at bigint,
    holder     text,
    lane       bigint,
    -- The change.
    to_state   smallint,
    nth        integer,  -- the position of its settlement in the wave
    digest     bigint,   -- of the outcome; null if no attempt has ended
    output     text,
    event      text,
    exception  text,
    signal     text,
    due_at     bigint,   -- the end of a delay, or the deadline of a wait
    refund     boolean,  -- the attempt does not count
    business   boolean,  -- it ends as a business exception
    drew       boolean   -- its delay has used a random value
);
