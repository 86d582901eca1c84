//! Ledgers written by released versions, from `tests/releases`.

use std::process::Command;

use acta_testkit::postgres::{program, sql};
use serde_json::Value;

use crate::common::{Fixture, PROVIDERS, repository};

const RELEASES: [&str; 2] = ["tests/releases/2d09d3a", "tests/releases/9c48f7e"];

/// A copy of the first release's ledger.
pub(crate) fn released(provider: &'static str) -> Fixture {
    ledger_of(RELEASES[0], provider)
}

fn ledger_of(release: &str, provider: &'static str) -> Fixture {
    let fixture = Fixture::on(provider);
    let script = match provider {
        // Older versions of psql do not know \restrict.
        "postgres" => r#"gzip -dc "$0.sql.gz" | grep -Ev '^\\(un)?restrict' | "$1" -qX -v ON_ERROR_STOP=1 "$2""#,
        _ => r#"mkdir root && tar -xzf "$0.tar.gz" -C root --strip-components 1"#,
    };
    let mut shell = Command::new("sh");
    shell
        .args(["-c", script])
        .arg(repository(release).join(provider))
        .arg(program("psql"))
        .args(fixture.database_url());
    let output = shell.current_dir(fixture.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    fixture
}

#[test]
fn released_ledgers_open_unchanged_and_their_jobs_finish() {
    for (release, provider) in RELEASES.into_iter().flat_map(|release| PROVIDERS.map(|provider| (release, provider))) {
        let fixture = ledger_of(release, provider);
        fixture.ok("migrate");
        let expected = std::fs::read_to_string(repository(&format!("{release}/{provider}.expected.jsonl"))).unwrap();
        assert_eq!(fixture.ok("jobs list --json"), expected, "{provider}");
        for number in 1..=6 {
            fixture.ok(&format!("buildout add --transactions invoices --key INV-{number} --unique --payload 1"));
        }
        assert_eq!(fixture.jobs().len(), expected.lines().count(), "the keys are still known");
        let finish = |queue: &str, field: &str| -> Vec<Value> {
            let items = fixture.json(&format!("buildout claim {queue} --robot r --count 9"));
            for item in &items {
                fixture.ok(&format!("buildout complete {} --fence {}", item["id"].as_str().unwrap(), item["fence"]));
            }
            items.iter().map(|item| item[field].clone()).collect()
        };
        assert_eq!(finish("--transactions invoices", "key"), ["INV-3", "INV-4"]);
        assert_eq!(finish("--transactions invoices", "key"), ["INV-5", "INV-6"]);
        // Only the first sample has these queues.
        if release == RELEASES[0] {
            fixture.ok("lanes resume held --namespace mail");
            assert_eq!(finish("--namespace mail", "payload"), [2, 3, 1]);
            fixture.ok("jobs resume --queue later --status ready --yes");
            assert_eq!(finish("--queue later", "payload"), [2]);
        }
        fixture.ok("doctor");
    }
}

#[test]
fn released_tokens_schedules_logs_and_limits_are_kept() {
    for provider in PROVIDERS {
        let fixture = ledger_of(RELEASES[1], provider);
        fixture.ok("migrate");
        assert_eq!(fixture.json("tokens list")[0]["name"], "sample");
        let schedule = fixture.json("schedules list").remove(0);
        assert!(schedule["name"] == "report" && schedule["paused"] == true, "{schedule}");
        let id = fixture.json("jobs list --queue report")[0]["id"].take();
        assert_ne!(fixture.ok(&format!("jobs logs {}", id.as_str().unwrap())), "");
        assert_eq!(fixture.json("buildout claim --queue sync --robot r --count 9").len(), 1);
    }
}

#[test]
fn migrating_gives_no_role_more_than_it_had() {
    for release in RELEASES {
        roles_keep_their_privileges(&ledger_of(release, "postgres"));
    }
}

fn roles_keep_their_privileges(fixture: &Fixture) {
    let url = fixture.database_url().unwrap();
    let roles = ["reader", "writer", "visitor"].map(|role| format!("upgrade_{role}_{}", std::process::id()));
    let [reader, writer, visitor] = &roles;
    sql(
        &url,
        &format!(
            "CREATE ROLE {reader} LOGIN; CREATE ROLE {writer} LOGIN; CREATE ROLE {visitor} LOGIN;
         REVOKE ALL ON ALL FUNCTIONS IN SCHEMA acta FROM PUBLIC; SELECT acta.grant_to('{writer}');
         GRANT USAGE ON SCHEMA acta TO {reader}, {visitor}; GRANT SELECT ON ALL TABLES IN SCHEMA acta TO {reader}"
        ),
    )
    .unwrap();
    assert!(fixture.ok("migrate").contains("applied"));
    let privileges = |role: &str| {
        sql(
            &url,
            &format!(
                "SELECT privilege_type FROM information_schema.table_privileges WHERE grantee = '{role}'
             UNION SELECT 'EXECUTE' FROM pg_proc
             WHERE pronamespace = 'acta'::regnamespace AND has_function_privilege('{role}', oid, 'EXECUTE')"
            ),
        )
        .unwrap()
    };
    assert_eq!(privileges(reader), ["SELECT"]);
    assert_eq!(privileges(visitor), [""; 0]);

    sql(&url, &format!("SELECT acta.grant_read_to('{visitor}')")).unwrap();
    let run = |role: &str, line: &str| {
        fixture.run(&format!("{line} --database-url {url}?user={role}").split(' ').collect::<Vec<_>>())
    };
    let id = fixture.jobs()[4].job.identity.id.clone();
    for line in [
        "jobs list",
        "queues list",
        "lanes list --transactions invoices",
        &format!("jobs show {id}"),
        &format!("jobs explain {id}"),
    ] {
        let ended = run(visitor, line);
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
    }
    for line in ["buildout add --queue new --payload 1", "buildout claim --queue new --robot r"] {
        assert!(run(visitor, line).err.contains("permission denied"), "{line}");
        assert_eq!(run(writer, line).code, Some(0), "{line}");
    }
    sql(&url, &format!("DROP OWNED BY {0}; DROP ROLE {0}", roles.join(", "))).unwrap();
}

#[test]
fn a_sql_worker_keeps_running_through_a_migration() {
    for release in RELEASES {
        work_through_the_migration(&ledger_of(release, "postgres"));
    }
}

fn work_through_the_migration(fixture: &Fixture) {
    let url = fixture.database_url().unwrap();
    // A call that overlaps the migration may fail, and is safe to repeat.
    let call = |script: &str| sql(&url, script).or_else(|_| sql(&url, script)).unwrap().concat();
    let claim = || {
        call("SELECT id FROM acta.enqueue('fleet', '1')");
        call("SELECT id FROM acta.claim('fleet', 'old')")
    };
    let complete =
        |id: &str| assert_eq!(call(&format!("SELECT state FROM acta.complete('fleet', '{id}', 1)")), "succeeded");
    let held = claim();
    let mut migration = fixture.start(&["migrate"]);
    while migration.try_wait().unwrap().is_none() {
        complete(&claim());
    }
    assert!(migration.wait().unwrap().success());
    complete(&held);
    assert!(
        fixture
            .json("jobs list --namespace fleet")
            .iter()
            .all(|job| job["attempts"] == 1 && job["finishedAt"].is_string())
    );
}
