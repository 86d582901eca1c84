-- A recreated object gets the privileges that it had. A new object gets those that a role had on every object of its
-- kind.
DO $$
DECLARE
    object record;
    privilege record;
BEGIN
    FOR object IN SELECT o.*, EXISTS (SELECT FROM acta._grants g WHERE (g.kind, g.name) = (o.kind, o.name)) AS existed
                  FROM acta._objects o WHERE (o.kind, o.id) NOT IN (SELECT kind, id FROM acta._grants)
    LOOP
        EXECUTE format('REVOKE ALL ON %s %s FROM PUBLIC', object.kind, object.target);
        FOR privilege IN
            WITH models AS (
                SELECT * FROM acta._grants g
                WHERE g.kind = object.kind AND CASE WHEN object.existed THEN g.name = object.name
                                                    WHEN object.name = 'migration_steps' THEN g.name = 'migrations'
                                                    ELSE g.is_ordinary END)
            SELECT grantee, privilege_type, bool_and(is_grantable) AS is_grantable FROM models WHERE grantee IS NOT NULL
            GROUP BY 1, 2 HAVING count(DISTINCT name) = (SELECT count(DISTINCT name) FROM models)
        LOOP
            EXECUTE format('GRANT %s ON %s %s TO %s %s', privilege.privilege_type, object.kind, object.target,
                           CASE privilege.grantee WHEN 0 THEN 'PUBLIC' ELSE privilege.grantee::regrole::text END,
                           CASE WHEN privilege.is_grantable THEN 'WITH GRANT OPTION' END);
        END LOOP;
    END LOOP;
END $$;
DROP TABLE acta._grants;
DROP VIEW acta._objects;
