-- step: index details_dependents
CREATE INDEX details_dependents ON acta.details (job) WHERE strpos(exception, '"code":"dependency-failed"') > 0;
