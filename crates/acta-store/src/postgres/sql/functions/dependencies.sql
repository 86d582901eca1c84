-- Adding jobs that run after others, or that are children (acta-core: rules::dependencies and rules::spawn).

-- Refuses the job at `at_index`, with the words of acta-core.
CREATE OR REPLACE FUNCTION acta._refuse_link(what text, given text, why text, at_index bigint DEFAULT NULL) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acta._refuse('link', coalesce('job ' || at_index || ': ', '') || format('%s %L %s', what, given, why), what, given, why, at_index::integer);
END $$;

CREATE OR REPLACE FUNCTION acta._require_workflows() RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acta._refuse('unfinalized', format('a workflow cannot be used while the ledger admits format %s; replace the older processes, '
                         'then run `orchestrator migrate --finalize`', g.oldest_format))
    FROM acta.ledger g WHERE g.one AND g.oldest_format < {WORKFLOWS_FORMAT};
END $$;

-- Refuses attributes that contradict each other or pass a limit.
CREATE OR REPLACE FUNCTION acta._check_links(sets jsonb[], lanes text[], is_awaited boolean) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acta._require_workflows();
    PERFORM acta._refuse_link('number of dependencies', e.count::text, 'is more than the {MAX_EDGES} allowed')
    FROM (SELECT sum(jsonb_array_length(a -> 'after')) AS count FROM unnest(sets) a) e WHERE e.count > {MAX_EDGES};
    PERFORM acta._refuse_link(b.what, b.given, b.why, b.nth - 1) FROM (
        SELECT i.nth, f.*
        FROM (SELECT u.*, coalesce(jsonb_array_length(u.a -> 'after'), 0) AS count,
                     u.nth > min(u.nth) OVER (PARTITION BY u.a ->> 'ref') AS is_repeat
              FROM unnest(sets, lanes) WITH ORDINALITY u (a, lane, nth)) i,
             LATERAL (VALUES
                (1, 'parent', a ->> 'parent', 'is set only by a spawn', a ? 'parent'),
                (2, 'after', count::text, 'jobs are more than the {MAX_DEPENDENCIES} allowed; spawn them as children instead', count > {MAX_DEPENDENCIES}),
                (3, 'always', 'true', 'requires after', a -> 'always' = 'true' AND count = 0),
                (4, 'onDuplicate', 'replace', 'cannot be used with after, or for an awaited child', a ->> 'onDuplicate' = 'replace' AND (count > 0 OR is_awaited)),
                (5, 'lane', lane, 'belongs to the children of a job, so it cannot be used with after', lane LIKE 'child:%' AND count > 0 AND NOT is_awaited),
                (6, 'ref', a ->> 'ref', 'is used by an earlier item; give each its own', a ->> 'ref' IS NOT NULL AND is_repeat)) f (rank, what, given, why, applies)
        WHERE f.applies ORDER BY i.nth, f.rank LIMIT 1) b;
END $$;

-- Refuses dependencies that do not exist or, under `parent`, are not its children. The others cannot be pruned until the commit.
-- The lock on a job's immutable row delays no change of its state.
CREATE OR REPLACE FUNCTION acta._hold_dependencies(ids text[], nths bigint[], parent text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_advisory_xact_lock_shared({LINK_LOCK}, q.ns) FROM (SELECT DISTINCT p.ns FROM unnest(ids) i, acta._peer(i, acta._row_of(i)) p ORDER BY 1) q;
    PERFORM acta._refuse_link('after', b.id, CASE WHEN b.job IS NULL THEN 'is neither the id of an existing job nor the ref of an earlier item'
                              ELSE 'is not a child of the same parent; spawn the job detached to run it after others' END, b.nth - 1)
    FROM (SELECT i.id, i.nth, j.job FROM unnest(ids, nths) WITH ORDINALITY i (id, nth, position)
          LEFT JOIN LATERAL (SELECT o.job, o.attributes::jsonb AS a FROM acta.jobs o
                             WHERE o.job = (SELECT p.job FROM acta._peer(i.id, acta._row_of(i.id)) p) FOR KEY SHARE) j ON true
          WHERE j.job IS NULL OR (parent IS NOT NULL AND (j.a ? 'depth' AND j.a ->> 'parent' = parent) IS NOT TRUE)
          ORDER BY i.position LIMIT 1) b;
END $$;

-- Makes new jobs wait for their dependencies.
CREATE OR REPLACE FUNCTION acta._await_dependencies(of_ns integer, of_jobs bigint[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    states smallint[] := ARRAY(SELECT s.state FROM acta.standing s WHERE s.job = ANY (of_jobs) AND s.state <> {BLOCKED});
BEGIN
    INSERT INTO acta.details (job, wait) SELECT unnest(of_jobs), {FOR_DEPENDENCIES};
    UPDATE acta.standing s
    SET state = CASE s.state WHEN {BLOCKED} THEN {BLOCKED} ELSE {WAITING} END, due_at = s.expires_at, limit_key = NULL,
        flags = s.flags & ~{FRESH} | {HAS_DETAILS}
    WHERE s.job = ANY (of_jobs);
    PERFORM acta._count(of_ns, now_ms, states, array_fill({WAITING}, ARRAY[cardinality(states)]));
    PERFORM acta._index_links(of_jobs, NULL, false);
END $$;

-- acta._enqueue for checked jobs that refer to others. `lineage` has the attributes that children inherit.
CREATE OR REPLACE FUNCTION acta._enqueue_linked(
    space acta.namespaces, own boolean, payloads text[], names text[], lanes text[], priorities smallint[], run_ats bigint[],
    expiries bigint[], leases bigint[], keys text[], dedup_keys text[], while_live boolean[], budgets integer[],
    retryables boolean[], backoffs text[], traceparents text[], attribute_sets text[], now_ms bigint, stems text[],
    replaces boolean, lineage jsonb
) RETURNS TABLE (id text, created boolean, state smallint, payload_differs boolean)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
#variable_conflict use_column
DECLARE
    parent constant text := CASE WHEN lineage ? 'depth' THEN lineage ->> 'parent' END;
    sets constant jsonb[] := attribute_sets::jsonb[];
    edges record;
    added record;
    waiters bigint[];
BEGIN
    PERFORM _check_links(sets, lanes, parent IS NOT NULL);
    -- Each dependency, with the item that it names, if any.
    SELECT array_agg(e.nth) AS nths, array_agg(e.name) AS names, array_agg(e.item) AS items,
           array_agg(e.name) FILTER (WHERE e.item IS NULL) AS ids, array_agg(e.nth) FILTER (WHERE e.item IS NULL) AS id_nths
    INTO edges
    FROM (SELECT i.nth, d.name, CASE WHEN r.item < i.nth THEN r.item END AS item
          FROM unnest(sets) WITH ORDINALITY i (a, nth), jsonb_array_elements_text(i.a -> 'after') WITH ORDINALITY d (name, position),
               CAST((SELECT jsonb_object_agg(o.a ->> 'ref', o.nth) FROM unnest(sets) WITH ORDINALITY o (a, nth) WHERE o.a ->> 'ref' IS NOT NULL)
                    ->> d.name AS bigint) r (item)
          ORDER BY i.nth, d.position) e;
    -- Before the lanes are read: a dependency that is visible now is then ahead in its lane.
    PERFORM _hold_dependencies(edges.ids, edges.id_nths, parent) WHERE edges.ids IS NOT NULL;
    IF lineage IS NOT NULL THEN
        attribute_sets := ARRAY(SELECT coalesce(i.a || lineage, lineage)::text FROM unnest(payloads, sets) i (payload, a));
    END IF;
    IF parent IS NOT NULL THEN
        lanes := ARRAY(SELECT 'child:' || parent || ':' || coalesce(i.lane, (SELECT n.lane FROM names n WHERE n.name = i.name))
                       FROM unnest(payloads, names, lanes) i (payload, name, lane));
        PERFORM _refuse_link('lane', b.lane, _label_fault(b.lane), b.nth - 1)
        FROM (SELECT * FROM unnest(lanes) WITH ORDINALITY i (lane, nth) WHERE _label_fault(i.lane) IS NOT NULL LIMIT 1) b;
    END IF;
    SELECT array_agg(e.id) AS ids, array_agg(e.created) AS are_new, array_agg(e.state) AS states, array_agg(e.payload_differs) AS differ INTO added
    FROM (SELECT * FROM _enqueue_replacing(space, own, payloads, names, lanes, priorities, run_ats, expiries, leases, keys, dedup_keys, while_live,
                                           budgets, retryables, backoffs, traceparents, attribute_sets, now_ms, stems) WHERE replaces
          UNION ALL
          SELECT * FROM _enqueue(space.path, own, payloads, names, lanes, priorities, run_ats, expiries, leases, keys, dedup_keys, while_live, budgets,
                                 retryables, backoffs, traceparents, attribute_sets, now_ms, stems, is_debounced => true) WHERE NOT replaces) e;
    IF edges.nths IS NULL THEN
        RETURN QUERY SELECT * FROM unnest(added.ids, added.are_new, added.states, added.differ);
        RETURN;
    END IF;
    -- Subscripting a text array takes linear time, and a jsonb array constant time.
    WITH named AS (
        SELECT e.nth, e.item, e.position, coalesce((SELECT to_jsonb(added.ids)) ->> e.item::integer - 1, e.name) AS id
        FROM unnest(edges.nths, edges.names, edges.items) WITH ORDINALITY e (nth, name, item, position) WHERE added.are_new[e.nth]
    ), resolved AS (
        -- A reference to a duplicate stands for the existing job, and is left out if that was pruned.
        SELECT n.*, CASE WHEN NOT added.are_new[n.item] THEN NOT EXISTS (SELECT FROM _peer(n.id, _row_of(n.id))) ELSE false END AS is_pruned
        FROM named n
    ), lists AS (
        SELECT _row_of((SELECT to_jsonb(added.ids)) ->> r.nth::integer - 1) AS job,
               jsonb_agg(r.id ORDER BY r.position) FILTER (WHERE NOT r.is_pruned) AS ids, bool_or(r.item IS NOT NULL) AS has_references
        FROM resolved r GROUP BY r.nth
    ), saved AS (
        UPDATE jobs j SET attributes = coalesce(jsonb_set(j.attributes::jsonb, '{after}', l.ids), nullif(j.attributes::jsonb - '{after,always}'::text[], '{}'))
        FROM lists l WHERE j.job = l.job AND l.has_references
    )
    SELECT ARRAY(SELECT l.job FROM lists l WHERE l.ids IS NOT NULL) AS waiters,
           array_agg(r.id ORDER BY r.position) FILTER (WHERE NOT r.is_pruned) AS ids,
           array_agg(r.nth ORDER BY r.position) FILTER (WHERE NOT r.is_pruned) AS nths,
           (SELECT _refuse_link('after', f.id, 'has ended without success and was pruned; give its item a new key to run it again', f.nth - 1)
            FROM (SELECT * FROM resolved o WHERE o.is_pruned AND added.states[o.item] <> {SUCCEEDED} AND (sets[o.nth] -> 'always' = 'true') IS NOT TRUE
                  ORDER BY o.position LIMIT 1) f)::text AS refusal
    INTO edges FROM resolved r WHERE NOT added.are_new[r.item];
    PERFORM _hold_dependencies(edges.ids, edges.nths, parent) WHERE edges.ids IS NOT NULL;
    waiters := edges.waiters;
    PERFORM _await_dependencies(space.ns, waiters, _now(now_ms));
    RETURN QUERY
    SELECT a.id, a.created, coalesce((SELECT s.state FROM standing s WHERE s.job = _row_of(a.id) AND s.state = {WAITING} AND s.ns = space.ns), a.state), a.differs
    FROM unnest(added.ids, added.are_new, added.states, added.differ) a (id, created, state, differs);
END $$;

-- Pending jobs are attached after their transaction commits, which can be after newer jobs have joined their lanes. A newer job
-- that has dependencies must not stay ahead of them, or two lanes could wait for each other. This makes it pending again, with all
-- behind it, so that they are attached in the order of their enqueues. The caller has locked the lanes. Returns whether there was one.
CREATE OR REPLACE FUNCTION acta._detach_newer_waiters(of_ns integer, names text[], now_ms bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    found_lane record;
    states smallint[];
BEGIN
    FOR found_lane IN
        SELECT l.lane, l.name, l.paused, w.place
        FROM (SELECT DISTINCT u COLLATE "C" AS name FROM unnest(names) u) n,
             LATERAL (SELECT o.job FROM acta.standing o WHERE o.ns = of_ns AND o.arriving = n.name ORDER BY o.job LIMIT 1) oldest,
             LATERAL (SELECT * FROM acta.lanes o WHERE o.ns = of_ns AND o.name = n.name LIMIT 1) l,
             LATERAL (SELECT min(s.place) AS place
                      FROM acta.jobs j, LATERAL (SELECT * FROM acta.standing o WHERE o.job = j.job LIMIT 1) s
                      WHERE j.ns = of_ns AND j.lane = n.name AND j.job > oldest.job AND j.attributes LIKE '%"after"%'
                        AND s.lane = l.lane AND {AWAITS_DEPENDENCIES}) w
        WHERE w.place IS NOT NULL
    LOOP
        WITH leaving AS (
            SELECT s.job, s.state FROM acta.standing s WHERE s.lane = found_lane.lane AND s.state = {BLOCKED} AND s.place >= found_lane.place
            UNION ALL
            SELECT s.job, s.state FROM acta.standing s WHERE s.lane = found_lane.lane AND s.state BETWEEN {READY} AND {WAITING} AND s.place = found_lane.place
        ), detached AS (
            UPDATE acta.standing s SET state = {BLOCKED}, lane = NULL, arriving = found_lane.name, flags = s.flags & ~{LANE_PAUSED}
            FROM leaving g WHERE s.job = g.job
        )
        SELECT array_agg(g.state) INTO states FROM leaving g;
        PERFORM acta._save_lane(found_lane.lane, z.live - cardinality(states), found_lane.paused) FROM acta._lane_size(found_lane.lane) z;
        PERFORM acta._count(of_ns, now_ms, states, array_fill({BLOCKED}, ARRAY[cardinality(states)]));
    END LOOP;
    RETURN FOUND;
END $$;

-- New positions for pending jobs, which are sorted by lane and age. Ended jobs among them that have dependencies move too, because
-- a restart puts them back at their positions.
CREATE OR REPLACE FUNCTION acta._places_among_waiters(of_ns integer, names text[], of_jobs bigint[], OUT places bigint[])
LANGUAGE plpgsql AS $$
BEGIN
    WITH pending AS (
        SELECT i.name COLLATE "C" AS name, i.job FROM unnest(names, of_jobs) i (name, job)
    ), ended AS (
        SELECT b.name, j.job FROM (SELECT p.name, min(p.job) AS first, max(p.job) AS last FROM pending p GROUP BY p.name) b, LATERAL (
            SELECT o.job FROM acta.jobs o
            WHERE o.ns = of_ns AND o.lane = b.name AND o.job > b.first AND o.job < coalesce(
                      (SELECT s.job FROM acta.standing s WHERE s.ns = of_ns AND s.arriving = b.name AND s.job > b.last ORDER BY s.job LIMIT 1),
                      9223372036854775807)
              AND o.attributes LIKE '%"after"%' AND (SELECT s.state FROM acta.standing s WHERE s.job = o.job) > {SUCCEEDED} OFFSET 0) j
    ), numbered AS (
        SELECT a.job, a.has_ended, nextval('acta.numbers') AS place
        FROM (SELECT *, false AS has_ended FROM pending UNION ALL SELECT *, true FROM ended ORDER BY 1, 2) a
    ), moved AS (
        UPDATE acta.standing s SET place = n.place FROM numbered n WHERE n.has_ended AND s.job = n.job
    )
    SELECT array_agg(n.place ORDER BY n.place) INTO places FROM numbered n WHERE NOT n.has_ended;
END $$;
