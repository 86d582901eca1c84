//! The script of `migrate --sql` runs as printed.

use acta_testkit::postgres::sql;

use crate::common::Fixture;
use crate::upgrading::released;

#[test]
#[ignore = "needs PostgreSQL"]
fn the_migration_script_runs_as_printed_and_takes_the_locks() {
    for fixture in [Fixture::on("sqlite"), released("sqlite"), Fixture::on("postgres"), released("postgres")] {
        let script = fixture.ok("migrate --sql");
        if let Some(url) = fixture.database_url() {
            let uncommitted = script.trim_end().strip_suffix("COMMIT;").unwrap();
            let locks = "SELECT objid FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid() ORDER BY 1";
            let held = sql(&url, &format!("{uncommitted}{locks}; ROLLBACK")).unwrap();
            assert!(held.ends_with(&["0", "1", "2", "5"].map(String::from)), "{held:?}");
            assert!(script.find("pg_advisory_xact_lock(1633907809, 1)").unwrap() < script.find("CREATE").unwrap());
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
