-- Names that build.rs substitutes for {NAME} in the functions and queries. The model test holds them to acta-core.
-- An indented line continues a definition.

-- standing.state
\set BLOCKED              0
\set READY                1
\set SCHEDULED            2
\set CLAIMED              3
\set RUNNING              4
\set WAITING              5
\set SUCCEEDED            6
\set FAILED               7
\set CANCELLED            8

-- standing.flags. FRESH: ready since its enqueue, and so at or above its watermark.
\set PAUSED               1
\set LANE_PAUSED          2
\set CANCEL_REQUESTED     4
\set NOT_RETRYABLE        8
\set BUSINESS             16
\set HAS_DETAILS          32
\set KEY_KEPT             64
\set KEY_WHILE_LIVE       128
\set FRESH                256
\set OPTION_FLAGS         ({NOT_RETRYABLE} | {KEY_KEPT} | {KEY_WHILE_LIVE})

-- The `amounts` of acta.changes, which has a counter for each state and for failures with the flag BUSINESS.
\set NO_CHANGES           '{0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0}'

-- Outcomes of a settlement.
\set SUCCESS              0
\set SYSTEM_FAILURE       1
\set BUSINESS_FAILURE     2
\set WAIT                 3
\set SNOOZE               4
\set RELEASE              5
\set CANCEL               6
\set INTERRUPTION         7

-- steps.step_kind
\set OTHER_STEP           1
\set ENTRY_STEP           2
\set SPAWN_STEP           3
\set END_STEP             4
\set OTHER_NOTE           5

-- Defaults and bounds. Times are in milliseconds.
\set DEFAULT_PRIORITY     50
\set DEFAULT_BACKOFF      '{"initial":"1s","max":"5m"}'
\set RETENTION            2592000000
\set KEY_RETENTION        7776000000
\set REQUEST_RETENTION    86400000
\set MIN_REQUEST_RETENTION 3600000
\set MAX_LOST_LEASES      5
\set MAX_DUE              1000
\set MAX_SKIPPED          2000
\set MAX_PARKED           2000
\set SAMPLE_EVERY         1009
\set MAX_SAMPLED          100
\set MAX_ADMITTED         1000
\set MAX_SWEPT            1000
\set MAX_BYTES            16777216
\set MAX_STEPS            10000
\set MAX_NOTES            30000
\set MAX_STREAM_BYTES     268435456
\set EVENTS_CHUNK         0
\set RESET_CHUNK          2
\set MAX_TIME             253402128000000
\set LANE_KEPT_FOR        10000
\set TURN_INTERVAL        2000
\set MARK_INTERVAL        10000
\set REWIND_INTERVAL      600000
\set MAX_METADATA         32
\set MAX_METADATA_BYTES   4096
\set MAX_COST             1000000
\set SLICES               10
\set NEED_US              10000000
\set WAITING_US           30000000
\set OFFER_US             5000000
\set REST_FACTOR          9
\set MAX_DEPENDENCIES     1000
\set MAX_EDGES            100000
\set MAX_SPAWNED          5000
\set MAX_CHILDREN         1000000
\set MAX_DEPTH            16
\set MAX_HOPS             16
\set LEDGER_LOCK          1633907809
\set RECORD_LOCK          1633907810
\set CLAIM_LOCK           1633907811
\set LIMITS_LOCK          1633907812
\set SHARED_LIMIT_LOCK    1633907813
\set PROCESS_LOCK         1633907814
\set REPLACING_LOCK       1633907821
\set REPLACED_LANE_LOCK   1633907822
\set LINK_LOCK            1633907831
\set SPAWN_LOCK           1633907832
\set STREAM_LOCK          1633907833

-- The attributes of most jobs of an application, which no SQL rule reads.
\set ONLY_TYPED           '{"typed": true}'

-- The gate (acta-core: model::gate, rules::breaker and rules::suspects).
\set APART_AFTER          2
\set QUIET_MS             30000
\set RESERVATION_MS       30000
\set FIRST_INTERVAL_MS    1000
\set MAX_INTERVAL_MS      60000
\set TRIAL_MS             300000
\set MEMORY_MS            3600000
\set FREE_FAILURES        10
\set TRIAL_RANGE          10000
\set PROBATION_MS         5000
\set MAX_DOUBLINGS        14
\set MAX_CIRCUITS         200
\set MAX_ERROR_CHARS      200

-- Workflows (acta-core: workflow). LINK_STATUS is that of a link to the row `s` of acta.standing.
\set UNFINISHED           0
\set MISSING              9
\set LINK_STATUS          (CASE WHEN s.state >= {SUCCEEDED} THEN s.state
                                WHEN s.state IS NULL THEN {MISSING} ELSE {UNFINISHED} END)::smallint
\set FOR_DEPENDENCIES     'acta.dependencies'
\set FOR_CHILDREN         ('acta.children', 'acta.children.signals')
\set FOR_ANY_SIGNAL       ('acta.signals', 'acta.children.signals')
\set AWAITS_DEPENDENCIES  (CASE WHEN s.flags & {HAS_DETAILS} <> 0 THEN acta._awaits_dependencies(s.job)
                                ELSE false END)

-- Whether a limit of the queue `space` counts units.
\set SHARES_LIMITS        (space.policy @? '$.limits.sharedWith')
\set COUNTS_UNITS         (space.policy @? '$.limits.**.rate' OR space.policy @? '$.limits.**.windows')

-- In place of the digest of a key that is free again (acta-core: KeyRecord::is_released).
\set RELEASED             1

-- The outcome of an attempt that has passed its deadline, which a held job has in `wait_until` (acta-core:
-- rules::timeouts).
\set TIMED_OUT            the attempt did not finish within its timeout
\set TIMED_OUT_MARK       (acta._digest('["failed","system","{TIMED_OUT}","timeout",null,null]') >> 4)

-- What a held job has in `settled`. Its `settled_run_at` is its last heartbeat (acta-core: model::holder).
\set TIMED_BY_LEDGER      (1 << 4 | {CLAIMED})
\set TIMED_BY_HOLDER      (2 << 4 | {CLAIMED})
\set BEHIND_SERVER        (4 << 4)
\set COUNTDOWN_SHIFT      7
\set COUNTDOWN            (15 << {COUNTDOWN_SHIFT})
\set IS_TIMED_BY_HOLDER   (s.settled & (2 << 4) <> 0)
\set HAS_KNOWN_HOLDER     (s.settled >> 11 > 0)
\set REPORTING_MS         10000
\set LEASE_LIMIT          (s.wait_until + CASE WHEN {IS_TIMED_BY_HOLDER} THEN {REPORTING_MS} ELSE 0 END)

-- The time that a silent holder gets (acta-core: rules::silence).
\set MIN_REPORT_MS        5000
\set MAX_REPORT_MS        15000
\set SERVER_PATIENCE_MS   coalesce(contact[5], 86400000)

-- The delay of a job that needs another worker (acta-core: rules::interruptions).
\set FIRST_DELAY_MS       1000
\set USUAL_DELAY_MS       60000
\set MAX_DELAY_MS         3600000
\set ALERT_AFTER          7

-- Conditions on a row `s` of acta.standing. Those from IS_FRESH on repeat the predicate of an index.
\set IS_HELD              s.state IN ({CLAIMED}, {RUNNING})
\set IS_PAUSED            (s.flags & ({PAUSED} | {LANE_PAUSED}) <> 0)
\set IS_EXPIRED           ((s.fence = 0 AND s.expires_at <= now_ms) IS TRUE)
\set IS_TAKEN             (s.xmax <> '0' AND s.xmax = ANY ((SELECT acta._rivals())::xid[]))
\set IS_CANDIDATE         (s.state = {READY} AND NOT {IS_PAUSED} AND NOT {IS_EXPIRED})
-- Under a pause of its lane or of the queue `space`, only a cancel request ends an expired lease.
\set MAY_RECOVER          (NOT {IS_HELD} OR s.flags & {CANCEL_REQUESTED} <> 0
                           OR NOT (space.paused OR s.flags & {LANE_PAUSED} <> 0)
                           OR (space.policy @? '$.limits.**.concurrency' AND (NOT space.paused OR {SHARES_LIMITS})))
\set SCAN_FLAGS           s.flags & ({PAUSED} | {LANE_PAUSED} | {FRESH})
\set IS_FRESH             (s.state = {READY} AND {SCAN_FLAGS} = {FRESH})
\set IS_PROMOTED          (s.state = {READY} AND {SCAN_FLAGS} = 0 AND s.limit_key IS NULL)
\set IS_PARKED            (s.state = {READY} AND {SCAN_FLAGS} = 0 AND s.limit_key IS NOT NULL)
\set IS_SUSPENDED         (s.state IN ({READY}, {SCHEDULED}, {WAITING})
                           AND ({IS_PAUSED} OR (s.state = {WAITING} AND s.wait_until IS NULL)))
\set HAS_LEASE            (s.attempts >= 0 AND s.state + (s.flags & {BUSINESS}) IN ({CLAIMED}, {RUNNING}))
\set HOLDS_SLOT           ({IS_HELD} AND s.limit_key IS NOT NULL)

-- A condition that every row `g` of acta.changes meets, and that leaves out the folded ones. The watermark holds only
-- for the server that set it, because a restored ledger meets other transaction ids. The upper bound makes the planner
-- choose the index.
\set IS_UNFOLDED          g.written_in BETWEEN coalesce((
                              SELECT w.changes_from FROM acta.tide w
                              WHERE w.one AND w.counted_by = pg_postmaster_start_time()), '0')
                          AND '9223372036854775807'

-- A deleted queue keeps its row, under the path `/<ns>`, until its data is purged. Valid paths sort after that.
\set FIRST_PATH           '0'

-- The columns of `s` that the codec reads.
\set STATE                s.job, s.state, s.place, s.priority, s.lane, s.flags, s.attempts, s.max_attempts,
                          s.fence, s.lost_leases, s.run_at, s.expires_at, s.wait_until, s.lease_expires_at,
                          s.claimed_by, s.claimed_at, s.finished_at, s.retention_ms, s.prune_at, s.settled,
                          s.settled_run_at

-- Those of `j`, a row of acta.jobs: without its payload, and with it.
\set OUTLINE              j.id, j.name, j.lane, j.key, j.dedup_key, 'null', j.created_at, j.backoff, j.lease_ms,
                          j.traceparent, j.attributes
\set IDENTITY             j.id, j.name, j.lane, j.key, j.dedup_key, j.payload, j.created_at, j.backoff, j.lease_ms,
                          j.traceparent, j.attributes
-- Those of `w`, a row of acta.whole, with its payload and output if $3.
\set WHOLE                w.job, w.state, w.place, w.priority, w.lane_number, w.flags, w.attempts, w.max_attempts,
                          w.fence, w.lost_leases, w.run_at, w.expires_at, w.wait_until, w.lease_expires_at,
                          w.claimed_by, w.claimed_at, w.finished_at, w.retention_ms, w.prune_at, w.settled,
                          w.settled_run_at, w.id, w.name, w.lane, w.key, w.dedup_key,
                          CASE WHEN $3 THEN w.payload ELSE 'null' END, w.created_at, w.backoff, w.lease_ms,
                          w.traceparent, w.attributes, w.wait, w.progress, w.started_at,
                          CASE WHEN $3 THEN w.output END, w.exception, w.ns
-- The columns of acta.standing that the rules write (Cells).
\set CELLS                state, place, priority, lane, flags, attempts, max_attempts, fence, lost_leases, run_at,
                          expires_at, wait_until, lease_expires_at, claimed_by, claimed_at, finished_at, retention_ms,
                          prune_at, settled, settled_run_at, due_at

-- The queue and the row of the job with the id $2, which may carry the row number $1.
\set LOCATED              (SELECT (SELECT n.path FROM acta.namespaces n WHERE n.ns = j.ns AND n.path >= {FIRST_PATH}),
                                  j.job
                           FROM (SELECT o.job, o.ns FROM acta.jobs o WHERE o.job = $1 AND o.id = $2 UNION ALL
                                 SELECT o.job, o.ns FROM acta.jobs o WHERE o.is_foreign AND o.id = $2) j)
                          l (path, job)

-- What every move `m` does to its row `s`. Only an attempt has an outcome.
\set APPLY_MOVE           state = m.to_state, generation = space.generation, lease_expires_at = NULL, limit_key = NULL,
                          settled = CASE WHEN {IS_HELD} THEN m.digest << 4 | m.to_state ELSE s.settled END,
                          settled_run_at = CASE WHEN {IS_HELD} THEN m.due_at ELSE s.settled_run_at END
\set LOST_LEASES          CASE WHEN m.digest IS NULL THEN s.lost_leases + ({IS_HELD})::integer ELSE 0 END

-- The exception of such a move is only for the history.
\set IS_INTERRUPTED       (m.event IN ('released', 'snoozed') AND m.exception IS NOT NULL) IS TRUE

-- Part of every update of a row `z` of acta.lane_sizes. A new key needs an index entry, and an old one collects dead
-- versions.
\set COUNT_WRITE          writes = z.writes + 1, turn = (z.writes + 1) / 8

-- A condition on the row `g` of acta.ledger. The library declares its format in the setting `acta.format`, or the
-- highest one to finish jobs that it holds. Callers of the documented functions declare none.
\set IS_ADMITTED          (g.oldest_format > nullif(current_setting('acta.format', true), '')::integer) IS NOT TRUE

-- Settings of entry points. A queue's statistics are always stale, so plans must not depend on them. Bitmap scans
-- would not mark dead index entries.
\set STABLE_PLANS         SET search_path = acta, pg_temp SET enable_seqscan = off
                          SET plan_cache_mode = force_generic_plan SET jit = off
\set INDEX_PLANS          {STABLE_PLANS} SET enable_bitmapscan = off SET enable_hashjoin = off
                          SET enable_mergejoin = off
