-- Dependencies and children (acta-core: rules::links).

-- name: has_links
SELECT EXISTS (SELECT 1 FROM acta_links) OR EXISTS (SELECT 1 FROM acta_notices)

-- name: peer
SELECT j.attributes FROM (SELECT ?1 AS number, ?2 AS id) w {JOIN_SOURCE} WHERE j.job IS NOT NULL

-- name: waiters
SELECT job, ns, attributes FROM acta_jobs WHERE job BETWEEN ?1 AND ?2 AND {HAS_DEPENDENCIES}

-- name: spawns
SELECT t.job, s.ns, t.value FROM acta_steps t CROSS JOIN acta_standing s ON s.job = t.job
WHERE t.job BETWEEN ?1 AND ?2 AND t.name GLOB 'acta.spawn:*'

-- name: spawn
SELECT t.job, s.ns, t.value FROM acta_steps t CROSS JOIN acta_standing s ON s.job = t.job
WHERE t.job = ?1 AND t.name = ?2

-- name: save_links
-- ?5 lists the jobs from the position ?4 on, each as a pair of the row number that its id carries and the id.
INSERT OR REPLACE INTO acta_links (job, ns, is_child, position, source, source_ns, status, source_id)
SELECT ?1, ?2, ?3, ?4 + w.key, j.job, j.ns, {LINK_STATUS}, w.id
FROM (SELECT key, value ->> 0 AS number, value ->> 1 AS id FROM json_each(?5)) w {JOIN_SOURCE}

-- name: notify
INSERT OR IGNORE INTO acta_notices (ns, job) SELECT ns, job FROM acta_standing WHERE job = ?1 AND state < 6

-- name: update_links
UPDATE OR FAIL acta_links AS l SET status = (SELECT {LINK_STATUS} FROM acta_standing s WHERE s.job = l.source)
WHERE source IN (SELECT value FROM json_each(?1))

-- name: notify_linked
-- The jobs that run after these, the parents whose last children they were, and the children of the cancelled ones.
INSERT OR IGNORE INTO acta_notices (ns, job)
SELECT s.ns, w.job
FROM (SELECT DISTINCT l.job, l.is_child FROM json_each(?1) e CROSS JOIN acta_links l ON l.source = e.value) w
CROSS JOIN acta_standing s ON s.job = w.job
WHERE NOT w.is_child
   OR NOT EXISTS (SELECT 1 FROM acta_links o INDEXED BY acta_links_open
                  WHERE o.job = w.job AND o.is_child = 1 AND o.status = 0)
UNION ALL
SELECT l.source_ns, l.source
FROM json_each(?1) e CROSS JOIN acta_standing s ON s.job = e.value AND s.state = 8
CROSS JOIN acta_links l INDEXED BY acta_links_open ON l.job = s.job AND l.is_child = 1 AND l.status = 0
RETURNING ns

-- name: path_of
SELECT path FROM acta_namespaces n WHERE ns = ?1 AND {IS_PRESENT}

-- name: has_notices
SELECT 1 FROM acta_notices WHERE ns = ?1 LIMIT 1

-- name: take_notices
DELETE FROM acta_notices WHERE ns = ?1 AND job IN (SELECT job FROM acta_notices WHERE ns = ?1 ORDER BY job LIMIT ?2)
RETURNING job, EXISTS (SELECT 1 FROM acta_standing s WHERE s.job = acta_notices.job)

-- name: notified_queues
SELECT n.path FROM acta_namespaces n
WHERE {IS_PRESENT} AND EXISTS (SELECT 1 FROM acta_notices WHERE ns = n.ns) ORDER BY n.path

-- name: failed_dependency
SELECT source_id, status FROM acta_links INDEXED BY acta_links_failed
WHERE job = ?1 AND is_child = 0 AND status > 6 ORDER BY position LIMIT 1

-- name: unfinished
SELECT source_id FROM acta_links INDEXED BY acta_links_open
WHERE job = ?1 AND is_child = ?2 AND status = 0 ORDER BY position LIMIT ?3

-- name: child_count
SELECT position FROM acta_links WHERE job = ?1 AND is_child = 1 ORDER BY position DESC LIMIT 1

-- name: child_counts
SELECT count(*) FILTER (WHERE status = 0), count(*) FILTER (WHERE status = 6), count(*) FILTER (WHERE status = 7),
       count(*) FILTER (WHERE status = 8), count(*) FILTER (WHERE status = 9)
FROM acta_links WHERE job = ?1 AND is_child = 1 AND position <= ?2

-- name: cancelled_parent
SELECT j.id FROM acta_standing s CROSS JOIN acta_jobs j ON j.job = s.job
WHERE s.job = (SELECT min(job) FROM acta_links INDEXED BY acta_links_source WHERE source = ?1 AND is_child = 1)
  AND s.state = 8 AND NOT EXISTS (
    SELECT 1 FROM acta_links l INDEXED BY acta_links_source CROSS JOIN acta_standing o ON o.job = l.job
    WHERE l.source = ?1 AND l.is_child = 1 AND o.state <> 8)

-- name: is_linked
SELECT EXISTS (SELECT 1 FROM acta_links WHERE source = ?1) OR EXISTS (SELECT 1 FROM acta_links WHERE job = ?1)

-- name: keyed_child
SELECT l.source_id FROM acta_links l CROSS JOIN acta_standing s ON s.job = l.source
WHERE l.job = ?1 AND l.is_child = 1 AND (s.flags & 64 <> 0 OR (s.flags & 128 <> 0 AND s.state < 6))
ORDER BY l.position LIMIT 1

-- name: outside_waiter
SELECT j.id FROM acta_links l CROSS JOIN acta_standing s ON s.job = l.job CROSS JOIN acta_jobs j ON j.job = l.job
WHERE l.source_ns = ?1 AND l.ns <> ?1 AND s.state <> 6 ORDER BY l.job LIMIT 1

-- name: notify_held_waiters
INSERT OR IGNORE INTO acta_notices (ns, job)
SELECT l.ns, l.job FROM acta_links l INDEXED BY acta_links_failed CROSS JOIN acta_standing s ON s.job = l.job
WHERE l.is_child = 0 AND l.status > 6 AND l.ns = ?1 AND s.state < 6
RETURNING ns

-- name: cancelled_dependents
SELECT n.path, j.id
FROM acta_details d INDEXED BY acta_details_dependents CROSS JOIN acta_standing s ON s.job = d.job
CROSS JOIN acta_namespaces n ON n.ns = s.ns CROSS JOIN acta_jobs j ON j.job = d.job
-- The match of the text is the predicate of the index, which also lists failures with such a code in their details.
WHERE instr(d.exception, '"code":"dependency-failed"') > 0 AND d.exception ->> 'code' = 'dependency-failed'
  AND s.state = 8 AND {IS_PRESENT}
  AND NOT EXISTS (SELECT 1 FROM acta_links l INDEXED BY acta_links_failed
                  WHERE l.job = d.job AND l.is_child = 0 AND l.status > 6)
ORDER BY d.job LIMIT ?1

-- name: needs
-- The latest dates among the waiters of each queue and name. Those that have no date form groups of their own.
WITH RECURSIVE waiters (needed, job, hops, has_ended) AS (
    SELECT value, value, 0, 1 FROM json_each(?1)
    UNION
    SELECT w.needed, s.job, w.hops + 1, s.state > 6
    FROM waiters w CROSS JOIN acta_links l ON l.source = w.job CROSS JOIN acta_standing s ON s.job = l.job
    WHERE w.has_ended AND w.hops < ?2 AND s.state <> 6)
SELECT w.needed, max(s.prune_at), max(s.finished_at), (SELECT name FROM acta_names WHERE number = s.name),
       (SELECT settings ->> 'retention' FROM acta_namespaces WHERE ns = s.ns)
FROM waiters w CROSS JOIN acta_standing s ON s.job = w.job
WHERE w.hops > 0 GROUP BY w.needed, s.ns, s.name, s.prune_at IS NULL
UNION ALL
SELECT e.value, NULL, NULL, NULL, NULL FROM json_each(?1) e
WHERE EXISTS (SELECT 1 FROM acta_links l INDEXED BY acta_links_open WHERE l.job = e.value AND l.status = 0)

-- name: linked_failures
WITH RECURSIVE linked (needed, job, hops, is_dependency) AS (
    SELECT value, value, 0, 0 FROM json_each(?1)
    UNION
    SELECT w.needed, l.job, w.hops + 1, 0
    FROM linked w CROSS JOIN acta_links l ON l.source = w.job CROSS JOIN acta_standing s ON s.job = l.job
    WHERE NOT w.is_dependency AND w.hops < ?2 AND s.state > 6
    UNION
    SELECT w.needed, l.source, w.hops + 1, 1
    FROM linked w CROSS JOIN acta_links l INDEXED BY acta_links_failed ON l.job = w.job
    WHERE l.is_child = 0 AND l.status > 6 AND l.status < 9 AND w.hops < ?2)
SELECT DISTINCT w.needed, (SELECT name FROM acta_names WHERE number = s.name),
       (SELECT settings ->> 'retention' FROM acta_namespaces WHERE ns = s.ns)
FROM linked w CROSS JOIN acta_standing s ON s.job = w.job LEFT JOIN acta_details d ON d.job = s.job
WHERE w.job <> w.needed
  AND CASE s.state
          WHEN 7 THEN d.handled_in IS NULL
          WHEN 8 THEN d.exception ->> 'code' = 'dependency-failed'
                      AND NOT EXISTS (SELECT 1 FROM acta_links l INDEXED BY acta_links_failed
                                      WHERE l.job = s.job AND l.is_child = 0 AND l.status > 6)
      END

-- name: awaited_jobs
SELECT l.position, l.source_id, l.status, l.source,
       EXISTS (SELECT 1 FROM acta_links o WHERE o.source = l.source AND o.is_child = 0)
       OR EXISTS (SELECT 1 FROM acta_links o WHERE o.job = l.source AND o.is_child = 1)
FROM acta_links l
WHERE l.job = ?1 AND l.is_child = ?6 AND l.position > ?2 AND l.position <= ?3 AND (?4 IS NULL OR l.status = ?4)
ORDER BY l.position LIMIT ?5

-- name: dependents
SELECT l.job, j.id, {LINK_STATUS}, l.job,
       EXISTS (SELECT 1 FROM acta_links o WHERE o.source = l.job AND o.is_child = 0)
       OR EXISTS (SELECT 1 FROM acta_links o WHERE o.job = l.job AND o.is_child = 1)
FROM acta_links l INDEXED BY acta_links_source
CROSS JOIN acta_standing s ON s.job = l.job CROSS JOIN acta_jobs j ON j.job = l.job
WHERE l.source = ?1 AND l.is_child = 0 AND l.job > ?2 AND (?3 IS NULL OR {LINK_STATUS} = ?3)
GROUP BY l.job ORDER BY l.job LIMIT ?4

-- name: delete_child_links
DELETE FROM acta_links WHERE job = ?1 AND is_child = 1 AND position > ?2

-- name: prune_links
DELETE FROM acta_links WHERE job IN (SELECT value FROM json_each(?1))

-- name: prune_sources
UPDATE acta_links SET source = NULL, source_ns = NULL, status = 9 WHERE source IN (SELECT value FROM json_each(?1))

-- name: notify_of_deletion
INSERT OR IGNORE INTO acta_notices (ns, job) SELECT ns, job FROM acta_links WHERE source_ns = ?1 AND ns <> ?1
RETURNING ns

-- name: unlink_sources
UPDATE acta_links SET source = NULL, source_ns = NULL, status = 9 WHERE source_ns = ?1 AND ns <> ?1

-- name: unlink_waiters
DELETE FROM acta_links WHERE ns = ?1 AND source_ns <> ?1
