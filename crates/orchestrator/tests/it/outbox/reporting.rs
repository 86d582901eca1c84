//! Setting up an outbox, and what the relay reports when the set-up is wrong.

use acta_testkit::postgres::{Server, Stop};

use super::shop::{KINDS, Shop};
use crate::common::{Desk, Running, repository, until};

fn start(desk: &Desk, source: &str, flag: &str) -> Running {
    let log = std::fs::File::create(desk.path().join("log")).unwrap();
    Running(desk.command(&["outbox", "relay", "--source", source, flag]).stderr(log).spawn().unwrap())
}

fn log(desk: &Desk) -> String {
    std::fs::read_to_string(desk.path().join("log")).unwrap()
}

fn fails_with(desk: &Desk, source: &str, message: &str) {
    let mut relay = start(desk, source, "--until-idle");
    until("the relay exits", || relay.0.try_wait().unwrap().is_some());
    assert_eq!(relay.0.wait().unwrap().code(), Some(7));
    assert!(log(desk).contains(message) && !log(desk).contains("try again"), "{}", log(desk));
}

#[test]
fn the_ddl_runs_for_every_accepted_table_name() {
    for kind in KINDS {
        let desk = Desk::new();
        let shop = Shop::new(&desk, kind);
        let schema = if kind == "sqlite" { "main".into() } else { format!("schema_{}", std::process::id()) };
        for table in ["order", &format!("{schema}.select"), &"a".repeat(48)] {
            shop.run(&desk.ok(&format!("outbox ddl --for {kind} --table {table}")));
            let upgrade = desk.ok(&format!("outbox ddl --for {kind} --table {table} --upgrade"));
            let quote = if kind == "mysql" { '`' } else { '"' };
            let quoted = table.replace('.', &format!("{quote}.{quote}"));
            shop.run(&format!("{upgrade} INSERT INTO {quote}{quoted}{quote} (namespace, payload) VALUES ('q', '1')"));
            desk.ok(&format!("outbox relay --until-idle --table {table} --source {}", shop.url()));
        }
        assert_eq!(desk.jobs().len(), 3, "{kind}");
    }
    assert_eq!(Desk::new().run(&["outbox", "ddl", "--for", "sqlite", "--table", "shop.x"]).code, Some(2));
}

#[test]
fn a_published_outbox_works_and_a_released_one_can_be_upgraded() {
    let desk = Desk::new();
    let shop = Shop::new(&desk, "postgres");
    let relay = format!("outbox relay --until-idle --source {}", shop.url());
    let drop = "DROP TABLE acta_outbox, acta_outbox_source, acta_outbox_discarded";
    let released = std::fs::read_to_string(repository("tests/releases/2d09d3a/outbox.postgres.sql")).unwrap();
    shop.run(&format!("{drop}; {released} CREATE PUBLICATION p FOR ALL TABLES"));
    shop.order(1, "a", true);
    fails_with(&desk, &shop.url(), "--upgrade");
    shop.run(&desk.ok("outbox ddl --for postgres --upgrade"));
    desk.ok(&relay);
    shop.run(&format!("{drop}; {}", desk.ok("outbox ddl --for postgres")));
    shop.order(2, "a", true);
    desk.ok(&relay);
    assert_eq!(desk.jobs().len(), 2);
}

#[test]
fn a_missing_privilege_ends_a_relay_that_runs_until_idle() {
    let desk = Desk::new();
    let shop = Shop::new(&desk, "postgres");
    let role = format!("no_delete_{}", std::process::id());
    shop.run(&format!("CREATE ROLE {role} LOGIN; GRANT SELECT, UPDATE ON ALL TABLES IN SCHEMA public TO {role}"));
    shop.order(1, "a", true);
    fails_with(&desk, &format!("{}?user={role}", shop.url()), "permission denied");
    shop.run(&format!("DROP OWNED BY {role}; DROP ROLE {role}"));
}

#[test]
fn an_outage_a_stall_and_each_recovery_are_logged() {
    let server = Server::start(&[]);
    let desk = Desk::on_server(&server.url("postgres"));
    let shop = Shop::new(&desk, "postgres");
    let _relay = start(&desk, &shop.url(), "--log-format=json");
    let logged = |text: &str, times| until(text, || log(&desk).matches(text).count() >= times);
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
    for line in log(&desk).lines() {
        assert!(serde_json::from_str::<serde_json::Value>(line).unwrap()["message"].is_string(), "{line}");
    }
}
