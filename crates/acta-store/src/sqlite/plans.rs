//! The query plans of all statements, named and generated. Reading a whole table or a whole queue fails the test.

use std::fmt::Write;
use std::path::Path;

use super::connection::{CLEAR_LIMIT_KEY, Db, MAX_LISTED, Synchronous, chunk_of, find_of, insert_of, update_of};
use super::{codec, maintenance, migrate};
use crate::search::Window;

/// The name and text of every query in `sql/queries`, and of the fixed-size statements derived from them.
fn statements() -> Vec<(String, String)> {
    let files = std::fs::read_dir(Path::new(env!("OUT_DIR")).join("sqlite")).unwrap().map(|file| file.unwrap().path());
    let mut all: Vec<_> = files
        .map(|path| (path.file_stem().unwrap().display().to_string(), std::fs::read_to_string(path).unwrap()))
        .collect();
    let ascending = Window { low: 0, high: 0, limit: 0, ascending: true };
    for (name, sql) in all.clone().iter().filter(|(name, _)| name.starts_with("search_")) {
        all.push((format!("{name}, ascending"), ascending.ordered(sql)));
    }
    all.extend(
        maintenance::last_deletions().map(|sql| (format!("delete_queue, {}", sql.split(' ').nth(2).unwrap()), sql)),
    );
    all.sort();
    all
}

/// The statements that take a variable number of rows, in every size that is prepared.
fn sized_statements() -> Vec<String> {
    let mut all = Vec::new();
    for size in (1..=MAX_LISTED).filter(|size| size.is_power_of_two()) {
        all.push(find_of(size));
        let masks = (0..codec::CELLS).map(|column| 1 << column).chain([(CLEAR_LIMIT_KEY << 1) - 1]);
        all.extend(masks.map(|mask| update_of(mask, size)));
    }
    for size in (1..=MAX_LISTED).filter(|size| chunk_of(*size) == *size) {
        let inserts = [query!("sqlite/insert_job"), query!("sqlite/insert_standing"), query!("sqlite/save_key")];
        all.extend(inserts.map(|one| insert_of(one, size)));
    }
    all
}

/// Statements that may read everything, because the table is small or they need all of it.
const MAY_SCAN: &[&str] = &[
    "logged_jobs",
    "streams",
    "jobs_with_files",
    "notify_held_waiters",  // a partial index, when a queue stops holding lanes
    "cancelled_dependents", // a partial index of only those jobs
    "open_step",            // one row for each step that has begun in this transaction
    "close_step",
    "schema_objects",
    "export_records",
    "namespaces",  // one row per queue
    "policies",    // one row per queue
    "busy_queues", // one row per queue
    "outlooks",    // a few rows per queue
    "is_used",     // the first row, if there is one
    "openness",    // a single row
    "format",
    "index_metadata", // the format's row, and the entries of one job
    "save_format",
    "live_workers", // once, in the migration from 0.1
    "main_file",    // the names of a connection's files
    "save_openness",
    "names",
    "export_jobs", // a copy takes all of a namespace
    "export_lanes",
    "export_keys",
    "export_events",
    "export_signals",
    "export_steps",
    "export_foreign",
    "has_links",          // the first rows, if there are any
    "notify_of_deletion", // once, when a queue is deleted
    "outside_waiter",
    "unlink_sources",
    "unlinked", // doctor
    "unlink_waiters",
    "delete_queue, acta_foreign", // has rows only after a copy from edited files
];

/// Statements that may search by queue alone, because a queue has few such rows, or they stop early or need all rows.
const MAY_READ_A_QUEUE: &[&str] = &[
    "counts",
    "throttles",
    "remove_throttles",
    "workers",
    "remove_workers",
    "due_queues", // its workers
    "heads",
    "unpark",
    "has_notices",
    "take_notices",
    "notified_queues",
    "delete_queue, acta_notices",
    "purge_rows",
    "purge_keys",
    "purge_lanes",
    "purge_events",
    "purge_throttles",
    "delete_queue",
];

/// Statements that sort what they have found: a bounded number of heads, the steps or signals of one job, the workers of
/// a queue, the links of one batch.
const MAY_SORT: [&str; 10] = [
    "linked_failures",
    "needs",
    "notify_linked",
    "search_key",
    "search_metadata",
    "search_status",
    "heads",
    "steps",
    "signals",
    "workers",
];

/// Plan lines that do not scan a ledger table.
const SMALL: [&str; 9] = [
    "SCAN e VIRTUAL",
    "SCAN w",
    "SCAN blocks",
    "SCAN hits",
    "SCAN g",
    "SCAN q ",
    "SCAN json_each",
    "SCAN CONSTANT ROW",
    "SCAN (subquery",
];

/// Statistics of a ledger whose jobs are all alike.
const ANALYZE: &str = "
    WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 20000)
    INSERT INTO acta_standing (job, ns, name, state, place, priority, flags, max_attempts, finished_at, prune_at)
    SELECT i, 1, 0, 6, i, 50, 0, 1, 1, 1 FROM n;
    ANALYZE;";

/// Whether the statement, or the one that it is derived from, is in a list.
fn is_in(list: &[&str], name: &str) -> bool {
    list.contains(&name) || name.split_once(',').is_some_and(|(base, _)| list.contains(&base))
}

fn plan(db: &Db, sql: &str) -> String {
    let mut explain = db.raw.prepare(&format!("EXPLAIN QUERY PLAN {sql}")).unwrap();
    let count = explain.parameter_count();
    let lines = explain
        .query_map(rusqlite::params_from_iter(vec![None::<i64>; count]), |row| row.get::<_, String>(3))
        .unwrap()
        .collect::<Result<Vec<String>, _>>()
        .unwrap();
    lines.join("\n")
}

fn ledger() -> (tempfile::TempDir, Db) {
    let folder = tempfile::tempdir().unwrap();
    let db = Db::open(&folder.path().join("acta.db"), Synchronous::Full, true).unwrap();
    migrate::create_or_accept(&db).unwrap();
    (folder, db)
}

#[test]
fn no_statement_scans_a_table() {
    let (_folder, db) = ledger();
    let mut golden = String::new();
    for (name, sql) in &statements() {
        let plan = plan(&db, sql);
        writeln!(golden, "{name}\n{}", indented(&plan)).unwrap();
        if is_in(MAY_SCAN, name) {
            continue;
        }
        let scans = |line: &str| line.starts_with("SCAN") && !SMALL.iter().any(|small| line.starts_with(small));
        assert!(!plan.lines().any(scans), "{name} scans:\n{plan}");
        assert!(!plan.contains("(ns=?)") || is_in(MAY_READ_A_QUEUE, name), "{name} reads a whole queue:\n{plan}");
        assert!(!plan.contains("TEMP B-TREE") || is_in(&MAY_SORT, name), "{name} sorts:\n{plan}");
    }
    insta::assert_snapshot!("plans", golden);
}

#[test]
fn listed_rows_are_looked_up_by_number_at_every_size() {
    let (_folder, db) = ledger();
    for script in ["", ANALYZE] {
        db.raw.execute_batch(script).unwrap();
        for sql in sized_statements() {
            for line in plan(&db, &sql).lines() {
                assert!(line.ends_with("PRIMARY KEY (rowid=?)") || line.ends_with("VALUES CLAUSE"), "{line}: {sql}");
            }
        }
    }
}

fn indented(text: &str) -> String {
    let mut indented = String::new();
    for line in text.lines() {
        indented.extend(["    ", line, "\n"]);
    }
    indented
}

#[test]
fn plans_do_not_depend_on_statistics() {
    let (_folder, db) = ledger();
    let mut statements = statements();
    statements.retain(|(name, _)| !is_in(MAY_SCAN, name) && !is_in(&["delete_queue"], name));
    let before: Vec<String> = statements.iter().map(|statement| plan(&db, &statement.1)).collect();
    db.raw.execute_batch(ANALYZE).unwrap();
    for (statement, before) in statements.iter().zip(before) {
        assert_eq!(plan(&db, &statement.1), before, "{}", statement.0);
    }
}
