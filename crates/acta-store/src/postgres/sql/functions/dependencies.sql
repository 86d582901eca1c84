-- Adding jobs that run after others, or that are children (acta-core: rules::dependencies and rules::spawn).

-- Refuses the job at `at_index`, with the words of acta-core.
CREATE OR REPLACE FUNCTION acta._refuse_link(what text, given text, why text, at_index bigint DEFAULT NULL) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acta._refuse('link', coalesce('job ' || at_index || ': ', '') || format('%s %L %s', what, given, why),
                         what, given, why, at_index::integer);
END $$;

-- Adds checked jobs that refer to others. `lineage` has the attributes that children inherit.
CREATE OR REPLACE FUNCTION acta._add_linked(space acta.namespaces, own boolean, jobs acta.new_job[], stems text[],
                                            now_ms bigint, is_replacing boolean, lineage jsonb) RETURNS acta.added[]
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    parent constant text := CASE WHEN lineage ? 'depth' THEN lineage ->> 'parent' END;
    edges edge[];
    added added[];
    waiters bigint[];
BEGIN
    PERFORM _check_links(jobs, parent IS NOT NULL);
    edges := _edges(jobs);
    -- Before the lanes are read: a dependency that is visible now is then ahead in its lane.
    PERFORM _hold_dependencies(ARRAY(SELECT e FROM unnest(edges) e WHERE e.item IS NULL), parent) WHERE edges <> '{}';
    IF lineage IS NOT NULL THEN
        jobs := _as_children(space, jobs, lineage, parent);
    END IF;
    added := CASE WHEN is_replacing THEN _add_replacing(space, own, jobs, stems, now_ms)
                  ELSE _add_unless_known(space, own, jobs, _survey(space, jobs), stems, now_ms) END;
    IF edges = '{}' THEN
        RETURN added;
    END IF;
    edges := _resolve_references(jobs, added, edges);
    PERFORM _hold_dependencies(ARRAY(SELECT e FROM unnest(edges) e WHERE e.name IS NOT NULL
                                     AND NOT (added[e.item]).created), parent);
    PERFORM _store_references(added, edges);
    waiters := ARRAY(SELECT DISTINCT _row_of((added[e.nth]).id) FROM unnest(edges) e WHERE e.name IS NOT NULL);
    PERFORM _await_dependencies(space.ns, waiters, _now(now_ms));
    RETURN ARRAY(
        SELECT ROW(a.id, a.created, coalesce(s.state, a.state), a.payload_differs)::added FROM unnest(added) a
        LEFT JOIN LATERAL (SELECT o.state FROM standing o
                           WHERE o.job = _row_of(a.id) AND o.state = {WAITING} AND o.ns = space.ns LIMIT 1) s ON true);
END $$;

-- Refuses attributes that contradict each other or pass a limit.
CREATE OR REPLACE FUNCTION acta._check_links(jobs acta.new_job[], is_awaited boolean) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acta._refuse_link('number of dependencies', e.count::text, 'is more than the {MAX_EDGES} allowed')
    FROM (SELECT sum(jsonb_array_length(j.attributes -> 'after')) AS count FROM unnest(jobs) j) e
    WHERE e.count > {MAX_EDGES};
    PERFORM acta._refuse_link(b.what, b.given, b.why, b.nth - 1) FROM (
        SELECT i.nth, f.* FROM (
            SELECT j.ordinality AS nth, j.attributes AS a, j.lane,
                   coalesce(jsonb_array_length(j.attributes -> 'after'), 0) AS count,
                   j.ordinality > min(j.ordinality) OVER (PARTITION BY j.attributes ->> 'ref') AS is_repeat
            FROM unnest(jobs) WITH ORDINALITY j
        ) i, LATERAL (VALUES
            (1, 'parent', a ->> 'parent', 'is set only by a spawn', a ? 'parent'),
            (2, 'after', count::text,
             'jobs are more than the {MAX_DEPENDENCIES} allowed; spawn them as children instead',
             count > {MAX_DEPENDENCIES}),
            (3, 'always', 'true', 'requires after', a -> 'always' = 'true' AND count = 0),
            (4, 'onDuplicate', 'replace', 'cannot be used with after, or for an awaited child',
             acta._replaces(a) AND (count > 0 OR is_awaited)),
            (5, 'lane', lane, 'belongs to the children of a job, so it cannot be used with after',
             lane LIKE 'child:%' AND count > 0 AND NOT is_awaited),
            (6, 'ref', a ->> 'ref', 'is used by an earlier item; give each its own',
             a ->> 'ref' IS NOT NULL AND is_repeat)
        ) f (rank, what, given, why, applies)
        WHERE f.applies ORDER BY i.nth, f.rank LIMIT 1) b;
END $$;

-- The dependencies of these jobs, in order.
CREATE OR REPLACE FUNCTION acta._edges(jobs acta.new_job[]) RETURNS acta.edge[]
LANGUAGE plpgsql AS $$
DECLARE
    items constant jsonb := (SELECT jsonb_object_agg(j.attributes ->> 'ref', j.ordinality)
                             FROM unnest(jobs) WITH ORDINALITY j WHERE j.attributes ->> 'ref' IS NOT NULL);
BEGIN
    RETURN ARRAY(
        SELECT ROW(j.ordinality, d.name, CASE WHEN r.item < j.ordinality THEN r.item END)::acta.edge
        FROM unnest(jobs) WITH ORDINALITY j,
             jsonb_array_elements_text(j.attributes -> 'after') WITH ORDINALITY d (name, position),
             CAST(items ->> d.name AS integer) r (item)
        ORDER BY j.ordinality, d.position);
END $$;

-- Gives children their lineage. Those that `parent` awaits get lanes of their own.
CREATE OR REPLACE FUNCTION acta._as_children(space acta.namespaces, jobs acta.new_job[], lineage jsonb, parent text)
RETURNS acta.new_job[]
LANGUAGE plpgsql AS $$
DECLARE
    job acta.new_job;
    metadata jsonb;
    children acta.new_job[] := '{}';
BEGIN
    IF parent IS NOT NULL THEN
        jobs := acta._with_default_lanes(jobs, acta._survey(space, jobs));
    END IF;
    FOREACH job IN ARRAY jobs LOOP
        metadata := (lineage -> 'metadata') || (job.attributes -> 'metadata');
        job.attributes := coalesce(job.attributes || lineage, lineage);
        IF metadata IS NOT NULL THEN
            PERFORM acta._check_metadata(metadata, cardinality(children));
            job.attributes := jsonb_set(job.attributes, '{metadata}', metadata);
        END IF;
        IF parent IS NOT NULL AND job.lane IS NOT NULL THEN
            job.lane := 'child:' || parent || ':' || job.lane;
            IF acta._label_fault(job.lane) IS NOT NULL THEN
                PERFORM acta._refuse_link('lane', job.lane, acta._label_fault(job.lane), cardinality(children));
            END IF;
        END IF;
        children := children || job;
    END LOOP;
    RETURN children;
END $$;

-- Refuses dependencies that do not exist or, under `parent`, are not its children. The others cannot be pruned until
-- the commit. The lock on a job's immutable row delays no change of its state.
CREATE OR REPLACE FUNCTION acta._hold_dependencies(edges acta.edge[], parent text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF edges = '{}' THEN
        RETURN;
    END IF;
    PERFORM pg_advisory_xact_lock_shared({LINK_LOCK}, q.ns)
    FROM (SELECT DISTINCT p.ns FROM unnest(edges) e, acta._peer(e.name, acta._row_of(e.name)) p ORDER BY 1) q;
    PERFORM acta._refuse_link('after', b.name, CASE
        WHEN b.job IS NULL THEN 'is neither the id of an existing job nor the ref of an earlier item'
        ELSE 'is not a child of the same parent; spawn the job detached to run it after others' END, b.nth - 1)
    FROM (SELECT e.name, e.nth, j.job FROM unnest(edges) WITH ORDINALITY e
          LEFT JOIN LATERAL (
              SELECT o.job, acta._attributes(o.attributes) AS a FROM acta.jobs o
              WHERE o.job = (SELECT p.job FROM acta._peer(e.name, acta._row_of(e.name)) p) FOR KEY SHARE) j ON true
          WHERE j.job IS NULL OR (parent IS NOT NULL AND (j.a ? 'depth' AND j.a ->> 'parent' = parent) IS NOT TRUE)
          ORDER BY e.ordinality LIMIT 1) b;
END $$;

-- The edges of the created jobs, with ids in place of references. A reference to a duplicate stands for the existing
-- job, and has no name if that was pruned.
CREATE OR REPLACE FUNCTION acta._resolve_references(jobs acta.new_job[], added acta.added[], edges acta.edge[])
RETURNS acta.edge[]
LANGUAGE plpgsql AS $$
DECLARE
    edge acta.edge;
    target acta.added;
    resolved acta.edge[] := '{}';
BEGIN
    FOREACH edge IN ARRAY edges LOOP
        CONTINUE WHEN NOT (added[edge.nth]).created;
        target := added[edge.item];
        edge.name := coalesce(target.id, edge.name);
        IF NOT target.created THEN
            edge.name := (SELECT target.id FROM acta._peer(target.id, acta._row_of(target.id)));
        END IF;
        IF edge.name IS NULL AND target.state <> {SUCCEEDED}
           AND ((jobs[edge.nth]).attributes -> 'always' = 'true') IS NOT TRUE THEN
            PERFORM acta._refuse_link('after', target.id, 'has ended without success and was pruned; give its item '
                                      'a new key to run it again', edge.nth - 1);
        END IF;
        resolved := resolved || edge;
    END LOOP;
    RETURN resolved;
END $$;

-- Replaces the references in the `after` of new jobs with what they were resolved to.
CREATE OR REPLACE FUNCTION acta._store_references(added acta.added[], edges acta.edge[]) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    UPDATE acta.jobs j
    SET attributes = coalesce(jsonb_set(j.attributes::jsonb, '{after}', l.ids),
                              nullif(j.attributes::jsonb - '{after,always}'::text[], '{}'))
    FROM (SELECT acta._row_of((added[e.nth]).id) AS job,
                 jsonb_agg(e.name ORDER BY e.ordinality) FILTER (WHERE e.name IS NOT NULL) AS ids
          FROM unnest(edges) WITH ORDINALITY e GROUP BY e.nth HAVING count(e.item) > 0) l
    WHERE j.ctid = (SELECT o.ctid FROM acta.jobs o WHERE o.job = l.job);
END $$;

-- Makes new jobs wait for their dependencies.
CREATE OR REPLACE FUNCTION acta._await_dependencies(of_ns integer, of_jobs bigint[], now_ms bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    states smallint[] := ARRAY(
        SELECT s.state FROM acta.standing s WHERE s.job = ANY (of_jobs) AND s.state <> {BLOCKED});
BEGIN
    INSERT INTO acta.details (job, wait) SELECT unnest(of_jobs), {FOR_DEPENDENCIES};
    UPDATE acta.standing s
    SET state = CASE s.state WHEN {BLOCKED} THEN {BLOCKED} ELSE {WAITING} END, due_at = s.expires_at,
        limit_key = NULL, flags = s.flags & ~{FRESH} | {HAS_DETAILS}
    WHERE s.job = ANY (of_jobs);
    PERFORM acta._count(of_ns, now_ms, states, array_fill({WAITING}, ARRAY[cardinality(states)]));
    PERFORM acta._index_links(of_jobs, NULL, false);
END $$;

-- Pending jobs are attached after their transaction commits, which can be after newer jobs have joined their lanes. A
-- newer job that has dependencies must not stay ahead of them, or two lanes could wait for each other. This makes it
-- pending again, with all behind it, so that they are attached in the order of their enqueues. The caller has locked
-- the lanes. Returns whether there was one.
CREATE OR REPLACE FUNCTION acta._detach_newer_waiters(of_ns integer, names text[], now_ms bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    found_lane record;
    states smallint[];
BEGIN
    FOR found_lane IN
        SELECT l.lane, l.name, l.paused, w.place
        FROM (SELECT DISTINCT u COLLATE "C" AS name FROM unnest(names) u) n,
             LATERAL (SELECT o.job FROM acta.standing o WHERE o.ns = of_ns AND o.arriving = n.name
                      ORDER BY o.job LIMIT 1) oldest,
             LATERAL (SELECT * FROM acta.lanes o WHERE o.ns = of_ns AND o.name = n.name LIMIT 1) l,
             LATERAL (SELECT min(s.place) AS place
                      FROM acta.jobs j, LATERAL (SELECT * FROM acta.standing o WHERE o.job = j.job LIMIT 1) s
                      WHERE j.ns = of_ns AND j.lane = n.name AND j.job > oldest.job
                        AND acta._attributes(j.attributes) ? 'after' AND s.lane = l.lane AND {AWAITS_DEPENDENCIES}) w
        WHERE w.place IS NOT NULL
    LOOP
        WITH leaving AS (
            SELECT s.job, s.state FROM acta.standing s
            WHERE s.lane = found_lane.lane AND s.state = {BLOCKED} AND s.place >= found_lane.place
            UNION ALL
            SELECT s.job, s.state FROM acta.standing s
            WHERE s.lane = found_lane.lane AND s.state BETWEEN {READY} AND {WAITING} AND s.place = found_lane.place
        ), detached AS (
            UPDATE acta.standing s
            SET state = {BLOCKED}, lane = NULL, arriving = found_lane.name, flags = s.flags & ~{LANE_PAUSED}
            FROM leaving g WHERE s.job = g.job
        )
        SELECT array_agg(g.state) INTO states FROM leaving g;
        PERFORM acta._save_lane(found_lane.lane, z.live - cardinality(states), found_lane.paused)
        FROM acta._lane_size(found_lane.lane) z;
        PERFORM acta._count(of_ns, now_ms, states, array_fill({BLOCKED}, ARRAY[cardinality(states)]));
    END LOOP;
    RETURN FOUND;
END $$;

-- New positions for pending jobs, which are sorted by lane and age. Ended jobs among them that have dependencies move
-- too, because a restart puts them back at their positions.
CREATE OR REPLACE FUNCTION acta._places_among_waiters(of_ns integer, names text[], of_jobs bigint[],
                                                      OUT places bigint[])
LANGUAGE plpgsql AS $$
BEGIN
    WITH pending AS (
        SELECT i.name COLLATE "C" AS name, i.job FROM unnest(names, of_jobs) i (name, job)
    ), ended AS (
        SELECT b.name, j.job
        FROM (SELECT p.name, min(p.job) AS first, max(p.job) AS last FROM pending p GROUP BY p.name) b, LATERAL (
            SELECT o.job FROM acta.jobs o
            WHERE o.ns = of_ns AND o.lane = b.name AND o.job > b.first
              AND o.job < coalesce((SELECT s.job FROM acta.standing s
                                    WHERE s.ns = of_ns AND s.arriving = b.name AND s.job > b.last
                                    ORDER BY s.job LIMIT 1), 9223372036854775807)
              AND acta._attributes(o.attributes) ? 'after'
              AND (SELECT s.state FROM acta.standing s WHERE s.job = o.job) > {SUCCEEDED} OFFSET 0) j
    ), numbered AS (
        SELECT a.job, a.has_ended, nextval('acta.numbers') AS place
        FROM (SELECT *, false AS has_ended FROM pending UNION ALL SELECT *, true FROM ended ORDER BY 1, 2) a
    ), moved AS (
        UPDATE acta.standing s SET place = n.place FROM numbered n WHERE n.has_ended AND s.job = n.job
    )
    SELECT array_agg(n.place ORDER BY n.place) INTO places FROM numbered n WHERE NOT n.has_ended;
END $$;
