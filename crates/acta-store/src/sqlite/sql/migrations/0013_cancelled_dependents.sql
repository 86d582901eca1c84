CREATE INDEX acta_details_dependents ON acta_details (job) WHERE instr(exception, '"code":"dependency-failed"') > 0;
