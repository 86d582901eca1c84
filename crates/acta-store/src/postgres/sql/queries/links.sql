-- Dependencies and children (acta-core: rules::links).

-- name: peer
SELECT attributes FROM acta._peer($2, $1)

-- name: index_links
SELECT acta._index_links(ARRAY(SELECT job FROM acta.standing WHERE job BETWEEN $1 AND $2 AND ns = $4), $3, false),
       acta._announce(NULL, ARRAY[$1])

-- name: index_all_links
SELECT acta._index_all_links()

-- name: announce
SELECT acta._announce($1, $2)

-- name: unlink_queue
SELECT acta._unlink_queue($1)

-- name: notified_queues
SELECT * FROM acta._notified_queues()

-- name: obstacles
-- For each job, its dependencies that have ended without success, and then its parent if that is cancelled.
SELECT i.job, o.source, o.id, o.status FROM unnest($1) i (job), LATERAL (
    SELECT l.source, l.source_id, l.status, l.position FROM acta.links l
    WHERE l.job = i.job AND NOT l.is_child AND l.status > {SUCCEEDED}
    UNION ALL
    SELECT l.job, (SELECT j.id FROM acta.jobs j WHERE j.job = l.job), NULL, NULL FROM acta._cancelled_parent(i.job) l
) o (source, id, status, position)
ORDER BY o.position

-- name: unfinished
SELECT source_id FROM acta.links WHERE job = $1 AND is_child = $2 AND status = {UNFINISHED} ORDER BY position LIMIT $3

-- name: child_counts
SELECT status, count(*) FROM acta.links WHERE job = $1 AND is_child AND position <= $2 GROUP BY status

-- name: linkages
-- For each of the jobs $1: its awaiting parent, whether it has dependencies or dependents, whether it has children, and
-- its first child that would make a new job with its deduplication key a duplicate.
SELECT i.job, (SELECT l.job FROM acta._parent_of(i.job) l),
       coalesce((SELECT true FROM acta.links l WHERE l.source = i.job AND NOT l.is_child LIMIT 1),
                (SELECT true FROM acta.links l WHERE l.job = i.job AND NOT l.is_child LIMIT 1), false),
       coalesce((SELECT true FROM acta.links l WHERE l.job = i.job AND l.is_child LIMIT 1), false),
       (SELECT l.source_id FROM acta.links l
        WHERE l.job = i.job AND l.is_child AND (
            SELECT s.flags & {KEY_KEPT} <> 0 OR (s.flags & {KEY_WHILE_LIVE} <> 0 AND s.state < {SUCCEEDED})
            FROM acta.standing s WHERE s.job = l.source)
        ORDER BY l.position LIMIT 1)
FROM unnest($1) i (job)

-- name: lock_out_links
-- Waits for the transactions that have added dependents; see acta._hold_dependencies.
SELECT FROM acta.jobs WHERE job = ANY ($1) ORDER BY job FOR UPDATE

-- name: lock_original
-- Keeps the job from being deleted, and other forks from changing its list of them.
SELECT FROM acta.jobs WHERE job = $1 FOR NO KEY UPDATE

-- name: are_needed
SELECT i.job, acta._needed_until(i.job, 0, 0) IS NOT NULL FROM unnest($1) i (job)

-- name: outside_waiter
SELECT j.id FROM acta.jobs j WHERE j.job = (
    SELECT min(l.job) FROM acta.links l
    WHERE l.source_ns = $1 AND l.ns <> $1 AND (SELECT s.state FROM acta.standing s WHERE s.job = l.job) <> {SUCCEEDED})

-- name: notify_held_waiters
INSERT INTO acta.notices (ns, job) SELECT DISTINCT l.ns, l.job FROM acta.links l
WHERE NOT l.is_child AND l.status > {SUCCEEDED} AND l.ns = $1
  AND (SELECT s.state FROM acta.standing s WHERE s.job = l.job) < {SUCCEEDED}

-- name: cancelled_dependents
SELECT n.path, (SELECT j.id FROM acta.jobs j WHERE j.job = d.job)
FROM acta.details d,
     LATERAL (SELECT o.ns FROM acta.standing o WHERE o.job = d.job AND o.state = {CANCELLED} LIMIT 1) s,
     LATERAL (SELECT o.path FROM acta.namespaces o WHERE o.ns = s.ns AND o.path >= {FIRST_PATH} LIMIT 1) n
-- The match of the text is the predicate of the index, which also lists failures with such a code in their details.
WHERE strpos(d.exception, '"code":"dependency-failed"') > 0
  AND acta._attributes(d.exception) ->> 'code' = 'dependency-failed'
  AND (SELECT true FROM acta.links l
       WHERE l.job = d.job AND NOT l.is_child AND l.status > {SUCCEEDED} LIMIT 1) IS NULL
ORDER BY d.job LIMIT $1

-- name: awaited_jobs
SELECT l.position::bigint, l.source_id, l.status, l.source,
       coalesce((SELECT true FROM acta.links o WHERE o.source = l.source AND NOT o.is_child ORDER BY o.job LIMIT 1),
                (SELECT true FROM acta.links o WHERE o.job = l.source AND o.is_child ORDER BY o.position LIMIT 1),
                false)
FROM acta.links l
WHERE l.job = $1 AND l.is_child = $6 AND l.position > $2 AND l.position <= $3 AND ($4 IS NULL OR l.status = $4)
ORDER BY l.position LIMIT $5

-- name: dependents
SELECT l.job, (SELECT j.id FROM acta.jobs j WHERE j.job = l.job), {LINK_STATUS}, l.job,
       coalesce((SELECT true FROM acta.links o WHERE o.source = l.job AND NOT o.is_child ORDER BY o.job LIMIT 1),
                (SELECT true FROM acta.links o WHERE o.job = l.job AND o.is_child ORDER BY o.position LIMIT 1), false)
FROM (SELECT DISTINCT o.job FROM acta.links o WHERE o.source = $1 AND NOT o.is_child AND o.job > $2 ORDER BY o.job) l,
     LATERAL (SELECT o.state FROM acta.standing o WHERE o.job = l.job LIMIT 1) s
WHERE $3 IS NULL OR {LINK_STATUS} = $3 ORDER BY l.job LIMIT $4

-- name: links_ahead
-- The recursion is breadth-first, and ends at the limit. It takes few links of each job, so that it gets far.
WITH RECURSIVE near (job) AS (
    SELECT l.job FROM {LOCATED}
    UNION
    SELECT o.job FROM near n, LATERAL (
        (SELECT l.source FROM acta.links l WHERE l.job = n.job AND NOT l.is_child ORDER BY l.position LIMIT 8)
        UNION ALL
        (SELECT l.source FROM acta.links l WHERE l.job = n.job AND l.is_child ORDER BY l.position LIMIT 8)
        UNION ALL
        (SELECT l.job FROM acta.links l WHERE l.source = n.job AND NOT l.is_child ORDER BY l.job LIMIT 8)) o (job))
SELECT l.job, (SELECT j.id FROM acta.jobs j WHERE j.job = l.job), {LINK_STATUS}, l.job,
       coalesce((SELECT true FROM acta.links o WHERE o.source = l.job AND NOT o.is_child ORDER BY o.job LIMIT 1),
                (SELECT true FROM acta.links o WHERE o.job = l.job AND o.is_child ORDER BY o.position LIMIT 1), false)
FROM (SELECT job FROM near LIMIT $3) l, LATERAL (SELECT o.state FROM acta.standing o WHERE o.job = l.job LIMIT 1) s

-- name: parent_claim
SELECT * FROM acta._parent_claim($1, $2, $3, $4, $5)

-- name: begin_spawn
SELECT saved, lineage::text FROM acta._begin_spawn($1, $2, $3, $4)

-- name: add_children
SELECT array_send(acta._add($1, true, $2, $3, $4, lineage => $5::jsonb))

-- name: end_spawn
SELECT acta._end_spawn($1, $2, $3, $4, $5, $6)
