//! The script of `migrate --sql` runs as printed.

use acta_testkit::postgres::sql;

use crate::common::Fixture;
use crate::upgrading::released;

#[test]
fn the_migration_script_runs_as_printed_and_takes_the_locks() {
    for fixture in [Fixture::on("sqlite"), released("sqlite"), Fixture::on("postgres"), released("postgres")] {
        let script = fixture.ok("migrate --sql");
        if let Some(url) = fixture.database_url() {
            let before_ddl = script.split_once("CREATE").unwrap().0.split("DO $$").next().unwrap();
            let locks = "SELECT objid FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid() ORDER BY 1";
            assert!(sql(&url, &format!("{before_ddl}{locks}")).unwrap().ends_with(&["0", "1", "2"].map(String::from)));
            sql(&url, &script).unwrap();
        } else {
            assert!(script.is_empty() || script.contains("PRAGMA foreign_keys = OFF;\nBEGIN IMMEDIATE;"));
            std::fs::create_dir_all(fixture.path().join("root")).unwrap();
            rusqlite::Connection::open(fixture.path().join("root/acta.db")).unwrap().execute_batch(&script).unwrap();
        }
        assert!(fixture.ok("migrate").contains("is current"));
        fixture.ok("buildout add --queue q --payload 1");
    }
}
