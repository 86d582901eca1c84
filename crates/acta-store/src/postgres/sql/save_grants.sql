-- Objects that an upgrade adds or recreates start without privileges. Record the present ones until its transaction
-- ends.
CREATE VIEW acta._objects AS
SELECT c.oid AS id, CASE c.relkind WHEN 'S' THEN 'SEQUENCE' ELSE 'TABLE' END AS kind, c.relname::text AS name,
       format('acta.%I', c.relname) AS target, c.relacl AS acl,
       -- acta.grant_to allows no writes to the others.
       c.relkind <> 'v' AND c.relname NOT IN ('migrations', 'migration_steps', 'ledger') AS is_ordinary
FROM pg_catalog.pg_class c
WHERE c.relnamespace = 'acta'::regnamespace AND c.relkind IN ('r', 'v', 'S')
  AND c.relname NOT IN ('_objects', '_grants')
UNION ALL
SELECT p.oid, 'FUNCTION', p.proname::text, p.oid::regprocedure::text,
       coalesce(p.proacl, acldefault('f', p.proowner)), true
FROM pg_catalog.pg_proc p WHERE p.pronamespace = 'acta'::regnamespace;
CREATE UNLOGGED TABLE acta._grants AS
SELECT o.id, o.kind, o.name, o.is_ordinary, a.grantee, a.privilege_type, a.is_grantable
FROM acta._objects o LEFT JOIN LATERAL aclexplode(o.acl) a ON true;
