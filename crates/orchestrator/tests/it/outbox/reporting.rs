//! Setting up an outbox, and what the relay reports when the set-up is wrong.

use acta_testkit::postgres::{Server, Stop};

use super::shop::{Shop, on_every_database};
use crate::common::{Fixture, Running, repository, until};

fn start(fixture: &Fixture, source: &str, flag: &str) -> Running {
    let log = std::fs::File::create(fixture.path().join("log")).unwrap();
    Running(fixture.command(&["outbox", "relay", "--source", source, flag]).stderr(log).spawn().unwrap())
}

fn log(fixture: &Fixture) -> String {
    std::fs::read_to_string(fixture.path().join("log")).unwrap()
}

fn fails_with(fixture: &Fixture, source: &str, message: &str) {
    let mut relay = start(fixture, source, "--until-idle");
    until("the relay exits", || relay.0.try_wait().unwrap().is_some());
    assert_eq!(relay.0.wait().unwrap().code(), Some(7));
    assert!(log(fixture).contains(message) && !log(fixture).contains("try again"), "{}", log(fixture));
}

on_every_database!(the_ddl_runs_for_every_accepted_table_name);

fn the_ddl_runs_for_every_accepted_table_name(kind: &str) {
    let fixture = Fixture::new();
    let shop = Shop::new(&fixture, kind);
    let schema = if kind == "sqlite" { "main".into() } else { format!("schema_{}", std::process::id()) };
    for table in ["order", &format!("{schema}.select"), &"a".repeat(48)] {
        shop.run(&fixture.ok(&format!("outbox ddl --for {kind} --table {table}")));
        let upgrade = fixture.ok(&format!("outbox ddl --for {kind} --table {table} --upgrade"));
        let quote = if kind == "mysql" { '`' } else { '"' };
        let quoted = table.replace('.', &format!("{quote}.{quote}"));
        shop.run(&format!("{upgrade} INSERT INTO {quote}{quoted}{quote} (namespace, payload) VALUES ('q', '1')"));
        fixture.ok(&format!("outbox relay --until-idle --table {table} --source {}", shop.url()));
    }
    assert_eq!(fixture.jobs().len(), 3, "{kind}");
    assert_eq!(Fixture::new().run(&["outbox", "ddl", "--for", "sqlite", "--table", "shop.x"]).code, Some(2));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_published_outbox_works_and_a_released_one_can_be_upgraded() {
    let fixture = Fixture::new();
    let shop = Shop::new(&fixture, "postgres");
    let relay = format!("outbox relay --until-idle --source {}", shop.url());
    let drop = "DROP TABLE acta_outbox, acta_outbox_source, acta_outbox_discarded";
    let released = std::fs::read_to_string(repository("tests/releases/2d09d3a/outbox.postgres.sql")).unwrap();
    shop.run(&format!("{drop}; {released} CREATE PUBLICATION p FOR ALL TABLES"));
    shop.order(1, "a", true);
    fails_with(&fixture, &shop.url(), "--upgrade");
    shop.run(&fixture.ok("outbox ddl --for postgres --upgrade"));
    fixture.ok(&relay);
    shop.run(&format!("{drop}; {}", fixture.ok("outbox ddl --for postgres")));
    shop.order(2, "a", true);
    fixture.ok(&relay);
    assert_eq!(fixture.jobs().len(), 2);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_missing_privilege_ends_a_relay_that_runs_until_idle() {
    let fixture = Fixture::new();
    let shop = Shop::new(&fixture, "postgres");
    let role = format!("no_delete_{}", std::process::id());
    shop.run(&format!("CREATE ROLE {role} LOGIN; GRANT SELECT, UPDATE ON ALL TABLES IN SCHEMA public TO {role}"));
    shop.order(1, "a", true);
    fails_with(&fixture, &format!("{}?user={role}", shop.url()), "permission denied");
    shop.run(&format!("DROP OWNED BY {role}; DROP ROLE {role}"));
}

#[test]
#[ignore = "slow, and needs PostgreSQL; runs in ./test full"]
fn an_outage_a_stall_and_each_recovery_are_logged() {
    let server = Server::start(&[]);
    let fixture = Fixture::on_server(&server.url("postgres"));
    let shop = Shop::new(&fixture, "postgres");
    let _relay = start(&fixture, &shop.url(), "--log-format=json");
    let logged = |text: &str, times| until(text, || log(&fixture).matches(text).count() >= times);
    logged("INFO", 1);
    server.stop(Stop::Immediate);
    shop.order(1, "a", true);
    logged("failed; retrying", 1);
    server.resume();
    logged("recovered", 1);
    shop.run(
        "CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
              CREATE TRIGGER keep BEFORE DELETE ON acta_outbox FOR EACH ROW EXECUTE FUNCTION keep()",
    );
    shop.order(2, "a", true);
    logged("not being removed", 1);
    shop.run("DROP TRIGGER keep ON acta_outbox");
    logged("recovered", 2);
    for line in log(&fixture).lines() {
        assert!(serde_json::from_str::<serde_json::Value>(line).unwrap()["message"].is_string(), "{line}");
    }
}
