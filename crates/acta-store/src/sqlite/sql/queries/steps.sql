-- Saved steps, and the pauses that a job's life includes.

-- name: delete_steps
DELETE FROM acta_steps WHERE job = ?1

-- name: delete_step
DELETE FROM acta_steps WHERE job = ?1 AND name = ?2

-- name: change_step
UPDATE acta_steps SET value = ?3 WHERE job = ?1 AND name = ?2 RETURNING step

-- name: last_step_and_retry
-- The kinds are StepKind::Other and StepKind::Spawn.
SELECT (SELECT max(fence) FROM acta_steps WHERE job = ?1 AND step_kind IN (1, 3)),
       (SELECT fence FROM acta_events WHERE job = ?1 AND kind = 'retried' ORDER BY event DESC LIMIT 1)

-- name: save_step
INSERT INTO acta_steps (job, name, value, fence, started_at, ended_at, step_kind, ordinal)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7,
        1 + coalesce((SELECT max(ordinal) FROM acta_steps WHERE job = ?1 AND step_kind = ?7), 0))

-- name: steps
SELECT name, CASE WHEN ?2 THEN value ELSE 'null' END, fence, started_at, ended_at
FROM acta_steps WHERE job = ?1 ORDER BY step

-- name: step
SELECT value, name, step, ordinal FROM acta_steps WHERE job = ?1 AND name = ?2

-- name: step_names
SELECT name FROM acta_steps WHERE job = ?1

-- name: step_counts
-- The highest ordinal of each kind. The first is null unless an earlier release has saved a step.
SELECT (SELECT max(ordinal) FROM acta_steps WHERE job = ?1 AND step_kind = 0),
       (SELECT max(ordinal) FROM acta_steps WHERE job = ?1 AND step_kind = 1),
       (SELECT max(ordinal) FROM acta_steps WHERE job = ?1 AND step_kind = 2),
       (SELECT max(ordinal) FROM acta_steps WHERE job = ?1 AND step_kind = 3),
       (SELECT max(ordinal) FROM acta_steps WHERE job = ?1 AND step_kind = 4),
       (SELECT max(ordinal) FROM acta_steps WHERE job = ?1 AND step_kind = 5)

-- name: last_step
SELECT value, name, step, ordinal FROM acta_steps WHERE job = ?1 AND step_kind = ?2 ORDER BY ordinal DESC LIMIT 1

-- name: open_step
INSERT INTO acta_open_steps DEFAULT VALUES

-- name: close_step
DELETE FROM acta_open_steps WHERE step = (SELECT max(step) FROM acta_open_steps) RETURNING step

-- name: pauses
-- The latest of a job's queue or, with ?2, of its lane.
SELECT e.job, e.at, e.kind, e.lane, e.fence, e.actor, e.reason, e.run_at, e.exception
FROM acta_events e
WHERE e.ns = (SELECT ns FROM acta_jobs WHERE job = ?1) AND e.job IS NULL
  AND e.lane IS (SELECT CASE WHEN ?2 THEN coalesce(lane, '') END FROM acta_jobs WHERE job = ?1)
  AND e.at <= coalesce((SELECT finished_at FROM acta_standing WHERE job = ?1), e.at)
ORDER BY e.event DESC LIMIT ?3
