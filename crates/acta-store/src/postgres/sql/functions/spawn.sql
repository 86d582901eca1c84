-- Adding the children of a claimed job (acta-core: rules::spawn).

-- The claim of the parent, as acta._take_reports judges it. The row is locked only at the end of a spawn, after the
-- keys and lanes.
CREATE OR REPLACE FUNCTION acta._parent_claim(
    queue text, id text, given_fence bigint, robot text, locks boolean,
    OUT fault text, OUT state smallint, OUT fence bigint, OUT holder text, OUT job bigint
)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
#variable_conflict use_column
DECLARE
    space constant namespaces := _open(queue);
    at_row constant bigint := (SELECT j.job FROM _find(space.ns, _row_of(_parent_claim.id), _parent_claim.id) j);
BEGIN
    IF locks THEN
        PERFORM FROM standing s WHERE s.job = at_row AND {IS_HELD} FOR UPDATE;
    ELSE
        PERFORM pg_advisory_xact_lock({SPAWN_LOCK}, hashint8(at_row));
    END IF;
    SELECT coalesce(_fence_fault(s.fence, s.claimed_by, given_fence, robot), CASE WHEN NOT {IS_HELD} THEN 'lost' END),
           s.state, s.fence, s.claimed_by, s.job
    INTO fault, state, fence, holder, job FROM (SELECT) one LEFT JOIN standing s ON s.job = at_row;
END $$;

-- The saved result of a spawn, or else what its `count` children inherit.
CREATE OR REPLACE FUNCTION acta._begin_spawn(parent bigint, step_name text, count integer, is_detached boolean,
                                             OUT saved text, OUT lineage jsonb)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
DECLARE
    total bigint := count + _child_count(parent);
BEGIN
    saved := (SELECT t.value FROM steps t WHERE t.job = parent AND t.name = step_name);
    IF saved IS NOT NULL THEN
        PERFORM _await_standbys();
        RETURN;
    END IF;
    SELECT jsonb_strip_nulls(jsonb_build_object(
        'parent', j.id,
        'metadata', _attributes(j.attributes) -> 'metadata',
        'depth', CASE WHEN NOT is_detached THEN coalesce((j.attributes::json ->> 'depth')::integer, 0) + 1 END))
    INTO lineage FROM jobs j WHERE j.job = parent;
    PERFORM _require_room(parent, step_name);
    IF (lineage ->> 'depth')::integer > {MAX_DEPTH} THEN
        PERFORM _refuse_link('depth', lineage ->> 'depth',
                             'is more than the {MAX_DEPTH} allowed; spawn the jobs detached');
    ELSIF NOT is_detached AND total > {MAX_CHILDREN} THEN
        PERFORM _refuse_link('number of children', total::text,
                             'is more than the {MAX_CHILDREN} allowed; let children spawn the rest');
    END IF;
END $$;

CREATE OR REPLACE FUNCTION acta._child_count(parent bigint) RETURNS bigint
LANGUAGE plpgsql AS $$
BEGIN
    RETURN coalesce((
        SELECT l.position FROM acta.links l WHERE l.job = parent AND l.is_child ORDER BY l.position DESC LIMIT 1), 0);
END $$;

-- Saves and returns the result of a spawn (acta-core: Spawned).
CREATE OR REPLACE FUNCTION acta._end_spawn(parent bigint, step_name text, ids text[], are_new boolean[],
                                           is_detached boolean, now_ms bigint DEFAULT NULL, OUT saved text)
LANGUAGE plpgsql {INDEX_PLANS} AS $$
BEGIN
    saved := format(
        '{"ids":%s,"duplicates":%s,"detached":%s,"children":%s}',
        array_to_json(coalesce(ids, '{}')),
        array_to_json(ARRAY(SELECT p - 1 FROM unnest(array_positions(are_new, false)) p)),
        is_detached::text,
        _child_count(parent)
        + CASE WHEN is_detached THEN 0 ELSE coalesce(cardinality(array_positions(are_new, true)), 0) END);
    PERFORM _add_step(parent, step_name, saved, _step_counts(parent), s.fence, NULL, _now(now_ms))
    FROM standing s WHERE s.job = parent;
    PERFORM _index_links(ARRAY[parent], step_name, true);
END $$;
