//! `copy` and `doctor` on queues that are larger than one part of their stream.

use crate::common::Fixture;

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn a_queue_of_several_parts_is_copied_through_every_provider() {
    let (sqlite, postgres, second, file) =
        (Fixture::on("sqlite"), Fixture::on("postgres"), Fixture::on("sqlite"), Fixture::on("file"));
    let rows: Vec<_> = (0..150).map(|n| format!("{n},{},{}", n % 7, "x".repeat(40_000))).collect();
    sqlite.write("rows.csv", &format!("key,lane,text\n{}", rows.join("\n")));
    sqlite.ok("buildout add --queue transactions/t --map lane=lane --from rows.csv");
    let expected = sqlite.ok("jobs export --format jsonl");
    for (from, to) in [(&sqlite, &postgres), (&postgres, &second), (&second, &file)] {
        from.ok(&format!("copy --from {} --to {}", from.location(), to.location()));
        assert!(to.ok("jobs export --format jsonl") == expected, "{}", to.provider());
    }
    file.ok("doctor");
}

#[test]
fn doctor_prints_the_statement_that_restores_a_dropped_sqlite_index() {
    let fixture = Fixture::on("sqlite");
    fixture.put("q", "1");
    let database = rusqlite::Connection::open(fixture.path().join("root/acta.db")).unwrap();
    let index: String = database
        .query_row("SELECT name FROM sqlite_schema WHERE sql LIKE 'CREATE INDEX%acta_events%'", [], |row| row.get(0))
        .unwrap();
    database.execute_batch(&format!("DROP INDEX {index}")).unwrap();
    let finding: serde_json::Value =
        serde_json::from_str(fixture.run(&["doctor", "--json"]).out.lines().next().unwrap()).unwrap();
    database.execute_batch(finding["fix"].as_str().unwrap().split_once(": ").unwrap().1).unwrap();
    fixture.ok("doctor");
}
