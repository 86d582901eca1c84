-- A table in a publication cannot be updated without a primary key.
DO $$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_catalog.pg_index WHERE indrelid = '{table}_source'::regclass AND indisprimary) THEN
        ALTER TABLE {table}_source ADD PRIMARY KEY (id);
    END IF;
END $$;
