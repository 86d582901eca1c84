-- How often one statement has fired the trigger of an unfinished step; see acta._commit_step.
ALTER TABLE acta.open_steps ADD COLUMN checked_at timestamptz, ADD COLUMN checks integer NOT NULL DEFAULT 0;
