//! SQLite's write-ahead log.

use crate::common::{Fixture, until};

#[test]
fn the_database_file_alone_is_complete_after_a_clean_exit() {
    let fixture = Fixture::on("sqlite");
    for count in 1..=10 {
        fixture.ok("buildout add --queue q --payload 1");
        let copy = fixture.path().join(format!("copy{count}"));
        std::fs::create_dir(&copy).unwrap();
        std::fs::copy(fixture.path().join("root/acta.db"), copy.join("acta.db")).unwrap();
        assert_eq!(fixture.json(&format!("jobs list --root copy{count}")).len(), count);
    }
}

#[test]
fn the_log_shrinks_after_a_long_reader_has_gone() {
    let fixture = Fixture::on("sqlite");
    fixture.ok("migrate");
    let reader = rusqlite::Connection::open(fixture.path().join("root/acta.db")).unwrap();
    reader.execute_batch("BEGIN; SELECT count(*) FROM acta_jobs").unwrap();
    let writer = rusqlite::Connection::open(fixture.path().join("root/acta.db")).unwrap();
    writer.execute_batch("CREATE TABLE filler AS SELECT zeroblob(40000000)").unwrap();
    let size = || fixture.path().join("root/acta.db-wal").metadata().unwrap().len();
    fixture.shell("true", "");
    let worker =
        crate::common::Running(fixture.start(&["worker", "--jobdefs", ".", "--queue", "work", "--robots", "1"]));
    assert!(size() > 40_000_000);
    drop(reader);
    until("the log shrinks", || size() < 1_000_000);
    drop(worker);
}
