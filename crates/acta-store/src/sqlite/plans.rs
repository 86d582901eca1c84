//! Snapshots of the query plans. A full table scan fails the test.

use std::fmt::Write;
use std::path::Path;

use super::connection::{Db, Synchronous, find_of, update_of};
use super::migrate;

/// The name and text of every query that must use an index.
fn statements() -> Vec<(String, String)> {
    let files = std::fs::read_dir(Path::new(env!("OUT_DIR")).join("sqlite")).unwrap().map(|file| file.unwrap().path());
    let mut all: Vec<_> = files
        .map(|path| (path.file_stem().unwrap().display().to_string(), std::fs::read_to_string(path).unwrap()))
        .filter(|(name, _)| !MAY_SCAN.contains(&name.as_str()))
        .collect();
    all.sort();
    all
}

/// Statements that may scan a table, because it is small, they read only its newest rows, or they need all of it.
const MAY_SCAN: &[&str] = &[
    "logged_jobs",
    "schema_objects",
    "export_records",
    "namespaces", // one row per queue
    "is_used",    // the first row, if there is one
    "openness",   // a single row
    "newest_version",
    "main_file", // the names of a connection's files
    "save_openness",
    "names",
    "export_jobs", // a copy takes all of a namespace
    "export_lanes",
    "export_keys",
    "export_events",
    "export_signals",
    "export_steps",
    "export_foreign",
    "save_namespace_paused", // by primary key, listed here since they are not in the golden file
    "save_settings",
    "save_definition",
    "save_detail",
    "save_last_number",
    "save_step",
    "vacuum_into", // maintenance commands, which have no plan
    "integrity_check",
    "journal_mode",
];

/// Statements that sort what they have found: a bounded number of heads, the steps of one job, the workers of
/// a queue.
const MAY_SORT: [&str; 5] = ["search_key", "search_status", "heads", "steps", "workers"];

/// Plan lines that do not scan a ledger table.
const SMALL: [&str; 7] =
    ["SCAN blocks", "SCAN hits", "SCAN g", "SCAN q ", "SCAN json_each", "SCAN CONSTANT ROW", "SCAN (subquery"];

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
        let scans = |line: &str| line.starts_with("SCAN") && !SMALL.iter().any(|small| line.starts_with(small));
        assert!(!plan.lines().any(scans), "{name} scans:\n{plan}");
        let sorts = plan.contains("TEMP B-TREE") && !MAY_SORT.contains(&name.as_str());
        assert!(!sorts, "{name} sorts:\n{plan}");
        writeln!(golden, "{name}\n{}", indented(&plan)).unwrap();
    }
    for (name, sql) in [("save, of 16 jobs", update_of(0b1111, 16)), ("find_many, of 4 jobs", find_of(4))] {
        writeln!(golden, "{name}\n{}", indented(&plan(&db, &sql))).unwrap();
    }
    insta::assert_snapshot!("plans", golden);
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
    let before: Vec<String> = statements().iter().map(|statement| plan(&db, &statement.1)).collect();
    db.raw
        .execute_batch(
            "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 20000)
             INSERT INTO acta_standing (job, ns, name, state, place, priority, flags, max_attempts, finished_at, prune_at)
             SELECT i, 1, 0, 6, i, 50, 0, 1, 1, 1 FROM n;
             ANALYZE;",
        )
        .unwrap();
    for (statement, before) in statements().iter().zip(before) {
        assert_eq!(plan(&db, &statement.1), before, "{}", statement.0);
    }
}
