//! SQLite's write-ahead log.

use crate::common::{Desk, until};

#[test]
fn the_database_file_alone_is_complete_after_a_clean_exit() {
    let desk = Desk::on("sqlite");
    for count in 1..=10 {
        desk.ok("buildout add --queue q --payload 1");
        let copy = desk.path().join(format!("copy{count}"));
        std::fs::create_dir(&copy).unwrap();
        std::fs::copy(desk.path().join("root/acta.db"), copy.join("acta.db")).unwrap();
        assert_eq!(desk.json(&format!("jobs list --root copy{count}")).len(), count);
    }
}

#[test]
fn the_log_shrinks_after_a_long_reader_has_gone() {
    let desk = Desk::on("sqlite");
    desk.ok("migrate");
    let reader = rusqlite::Connection::open(desk.path().join("root/acta.db")).unwrap();
    reader.execute_batch("BEGIN; SELECT count(*) FROM acta_jobs").unwrap();
    let writer = rusqlite::Connection::open(desk.path().join("root/acta.db")).unwrap();
    writer.execute_batch("CREATE TABLE filler AS SELECT zeroblob(40000000)").unwrap();
    let size = || desk.path().join("root/acta.db-wal").metadata().unwrap().len();
    desk.shell("true", "");
    let worker = crate::common::Running(desk.start(&["worker", "--jobdefs", ".", "--queue", "work", "--robots", "1"]));
    assert!(size() > 40_000_000);
    drop(reader);
    until("the log shrinks", || size() < 1_000_000);
    drop(worker);
}
