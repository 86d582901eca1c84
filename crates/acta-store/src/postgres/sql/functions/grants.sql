-- Access for roles other than the owner.

CREATE OR REPLACE FUNCTION acta.grant_read_to(role name) RETURNS void
LANGUAGE plpgsql
SET search_path = acta, pg_temp AS $$
DECLARE
    owner oid := (SELECT n.nspowner FROM pg_catalog.pg_namespace n WHERE n.nspname = 'acta');
BEGIN
    -- For other roles, GRANT only warns that nothing was granted.
    IF NOT pg_has_role(owner, 'USAGE') THEN
        PERFORM _refuse('invalid',
                        format('only the owner of the ledger, %s, can grant access to it', pg_get_userbyid(owner)),
                        'role', role::text);
    END IF;
    EXECUTE format('GRANT USAGE ON SCHEMA acta TO %I', role);
    EXECUTE format('GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA acta TO %I', role);
    EXECUTE format('GRANT SELECT ON ALL SEQUENCES IN SCHEMA acta TO %I', role);
    EXECUTE format('GRANT SELECT ON ALL TABLES IN SCHEMA acta TO %I', role);
END $$;
COMMENT ON FUNCTION acta.grant_read_to(name)
IS 'Lets a role read the ledger. Functions run with the privileges of their caller, so it cannot write through them.';

CREATE OR REPLACE FUNCTION acta.grant_to(role name) RETURNS void
LANGUAGE plpgsql
SET search_path = acta, pg_temp AS $$
DECLARE
    entry name;
BEGIN
    PERFORM grant_read_to(role);
    EXECUTE format('GRANT USAGE ON ALL SEQUENCES IN SCHEMA acta TO %I', role);
    -- Only the owner may change the schema version or the write mode.
    FOR entry IN SELECT c.relname FROM pg_catalog.pg_class c
                 WHERE c.relnamespace = 'acta'::regnamespace AND c.relkind = 'r'
                   AND c.relname NOT IN ('migrations', 'migration_steps', 'ledger')
    LOOP
        EXECUTE format('GRANT INSERT, UPDATE, DELETE ON acta.%I TO %I', entry, role);
    END LOOP;
END $$;
COMMENT ON FUNCTION acta.grant_to(name)
IS 'Lets a role read and write the ledger, but not change its schema or write mode.';
