-- Counters, throughput per minute and the worker registry.

-- name: add_count
INSERT INTO acta_counters (ns, counter, value)
VALUES (?1, ?2, ?3)
ON CONFLICT (ns, counter) DO UPDATE SET value = value + excluded.value

-- name: add_minute
INSERT INTO acta_minutes (ns, minute, added, claimed, succeeded, failed, cancelled)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)
ON CONFLICT (ns, minute) DO UPDATE
SET added = added + excluded.added, claimed = claimed + excluded.claimed, succeeded = succeeded + excluded.succeeded,
    failed = failed + excluded.failed, cancelled = cancelled + excluded.cancelled

-- name: add_measures
INSERT INTO acta_minutes (ns, minute, added, claimed, succeeded, failed, cancelled,
                          retried, waits, wait_ms, runs, run_ms, restarted)
VALUES (?1, ?2, 0, 0, 0, 0, 0, ?3, ?4, ?5, ?6, ?7, ?8)
ON CONFLICT (ns, minute) DO UPDATE
SET retried = retried + excluded.retried, waits = waits + excluded.waits, wait_ms = wait_ms + excluded.wait_ms,
    runs = runs + excluded.runs, run_ms = run_ms + excluded.run_ms, restarted = restarted + excluded.restarted

-- name: measures
SELECT minute, retried, waits, wait_ms, runs, run_ms, restarted FROM acta_minutes WHERE ns = ?1 AND minute >= ?2

-- name: handled_count
SELECT count(*) FROM acta_details WHERE handled_in = ?1

-- name: counts
SELECT counter, value FROM acta_counters WHERE ns = ?1 AND value > 0

-- name: backlog
SELECT coalesce(sum(value), 0) FROM acta_counters WHERE ns = ?1 AND counter < ?2

-- name: minutes
SELECT minute, added, claimed, succeeded, failed, cancelled FROM acta_minutes
WHERE ns = ?1 AND minute >= ?2 AND added + claimed + succeeded + failed + cancelled > 0 ORDER BY minute

-- name: remove_minutes
DELETE FROM acta_minutes
WHERE ns = ?1 AND minute IN (SELECT minute FROM acta_minutes WHERE ns = ?1 AND minute < ?2 ORDER BY minute LIMIT ?3)

-- name: remove_worker
DELETE FROM acta_workers WHERE ns = ?1 AND id = ?2

-- name: remove_workers
DELETE FROM acta_workers
WHERE ns = ?1 AND id IN (SELECT id FROM acta_workers WHERE ns = ?1 AND seen_at < ?2 ORDER BY id LIMIT ?3)

-- name: save_worker
INSERT INTO acta_workers (ns, id, robot, host, pid, version, concurrency, running, started_at, seen_at)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)
ON CONFLICT (ns, id) DO UPDATE
SET robot = excluded.robot, host = excluded.host, pid = excluded.pid, version = excluded.version,
    concurrency = excluded.concurrency, running = excluded.running, started_at = excluded.started_at,
    seen_at = excluded.seen_at

-- name: take_count
-- Separate from the upsert that adds, because an inserted row must not be negative.
UPDATE acta_counters SET value = value - ?3 WHERE ns = ?1 AND counter = ?2

-- name: worker
SELECT id, robot, host, pid, version, concurrency, running, started_at, seen_at
FROM acta_workers WHERE ns = ?1 AND id = ?2

-- name: workers
SELECT id, robot, host, pid, version, concurrency, running, started_at, seen_at
FROM acta_workers
WHERE ns = ?1
ORDER BY seen_at DESC, id
LIMIT ?2
