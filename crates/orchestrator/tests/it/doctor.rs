//! What `doctor` finds in ledgers that were damaged from outside.

use std::process::{Command, Stdio};

use acta_testkit::postgres::{Server, program, sql};

use crate::attaching::damage;
use crate::common::{Fixture, PROVIDERS, Running, until};

fn findings(fixture: &Fixture) -> String {
    let ended = fixture.run(&["doctor"]);
    assert_eq!(ended.code, Some(1), "{ended:?}");
    ended.out + &ended.err
}

#[test]
#[ignore = "needs PostgreSQL"]
fn it_finds_missing_links_and_the_repair_restores_them() {
    for provider in ["sqlite", "postgres"] {
        let fixture = Fixture::on(provider);
        let first = fixture.ok("buildout add --queue q --payload 1").trim().to_owned();
        let second = fixture.ok(&format!("buildout add --queue q --payload 2 --after {first}")).trim().to_owned();
        fixture.ok("doctor");
        let Some(url) = fixture.database_url() else {
            let ledger = rusqlite::Connection::open(fixture.path().join("root/acta.db")).unwrap();
            ledger.execute_batch("DELETE FROM acta_links").unwrap();
            assert!(findings(&fixture).contains(&second));
            continue;
        };
        sql(&url, "TRUNCATE acta.links").unwrap();
        assert!(findings(&fixture).contains("acta.repair()"));
        sql(&url, "SELECT acta.repair()").unwrap();
        fixture.ok("doctor");
        for id in [first, second] {
            assert_eq!(fixture.json("buildout claim --queue q --robot r")[0]["id"], id);
            fixture.ok(&format!("buildout complete {id} --robot r"));
        }
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn it_finds_a_damaged_attachment() {
    for fixture in PROVIDERS.map(Fixture::on) {
        fixture.write("in.txt", "text");
        fixture.ok("buildout add --queue q --payload 1 --attach in.txt");
        fixture.ok("doctor");
        damage(&fixture);
        assert!(findings(&fixture).contains("in.txt"), "{}", fixture.provider());
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn it_finds_the_long_transaction_of_another_role() {
    let fixture = Fixture::on("postgres");
    let (url, role) = (fixture.database_url().unwrap(), format!("doctor_{}", std::process::id()));
    fixture.put("q", "1");
    sql(&url, &format!("CREATE ROLE {role} LOGIN; SELECT acta.grant_to('{role}')")).unwrap();
    let mut psql = Command::new(program("psql"));
    psql.args(["-qX", &url, "-c", "BEGIN", "-c", "SELECT txid_current()", "-f", "-"]);
    let _application = Running(psql.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap());
    let is_open = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND backend_xid IS NOT NULL";
    until("the transaction is open", || !sql(&url, is_open).unwrap().is_empty());
    let doctor = || fixture.run(&["doctor", "--database-url", &format!("{url}?user={role}")]);
    assert_eq!(doctor().code, Some(0));
    // The job now seems to have been added an hour ago, and after the transaction began.
    sql(&url, "UPDATE acta.jobs SET created_at = created_at - 3600000").unwrap();
    let ended = doctor();
    assert!(ended.out.contains("pg_terminate_backend"), "{ended:?}");
    sql(&url, &format!("DROP OWNED BY {role}; DROP ROLE {role}")).unwrap();
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_transaction_that_completes_a_dependency_can_be_prepared() {
    let server = Server::start(&["max_prepared_transactions=2"]);
    let fixture = Fixture::on_server(&server.url("postgres"));
    let url = fixture.database_url().unwrap();
    let first = fixture.ok("buildout add --queue jobs/q --payload 1").trim().to_owned();
    let second = fixture.ok(&format!("buildout add --queue jobs/other --payload 2 --after {first}")).trim().to_owned();
    fixture.ok("buildout claim --queue jobs/q --robot r");
    let script = format!("BEGIN; SELECT acta.complete('jobs/q', '{first}', 1); PREPARE TRANSACTION 'x'");
    sql(&url, &script).unwrap();
    sql(&url, "COMMIT PREPARED 'x'").unwrap();
    assert_eq!(fixture.json("buildout claim --queue jobs/other --robot r")[0]["id"], second);
}
