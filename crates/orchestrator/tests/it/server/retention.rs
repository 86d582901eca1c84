//! Deleting what has been kept for long enough.

use acta_testkit::postgres::sql;

use super::Served;
use crate::common::{Fixture, PROVIDERS, until};

#[test]
#[ignore = "needs PostgreSQL"]
fn a_shorter_retention_reaches_finished_jobs_on_request() {
    for (provider, by_http) in PROVIDERS.into_iter().zip([false, true, true]) {
        let fixture = Fixture::on(provider);
        let server = Served::start(&fixture, &[]);
        fixture.ok(&format!("jobs cancel {}", server.add()));
        fixture.ok("queues set --queue transactions/t --retention 365d");
        let before = fixture.jobs()[0].job.standing.finished_at.map(|at| at.plus_ms(365 * 86_400_000));
        let set = fixture.run(&["queues", "set", "--queue", "transactions/t", "--retention", "1s"]);
        assert!(set.err.contains("--apply-retention") && fixture.jobs()[0].job.standing.prune_at == before, "{set:?}");
        if by_http {
            server.ok("PUT Q?applyRetention=true", r#"{"retention": "1s"}"#);
        } else {
            fixture.ok("queues set --queue transactions/t --apply-retention");
        }
        until("the job is pruned", || fixture.jobs().is_empty());
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_server_without_maintenance_deletes_expired_receipts() {
    let fixture = Fixture::on("postgres");
    fixture.ok("queues set --queue transactions/t --retention 1d");
    let url = fixture.database_url().unwrap();
    sql(&url, "INSERT INTO acta.records VALUES ('claim', 'expired', '[]', 1), ('claim', 'kept', '[]', 9e12)").unwrap();
    let _server = Served::start(&fixture, &["--no-maintenance", "--no-scheduler"]);
    let keys = || sql(&url, "SELECT key FROM acta.records WHERE kind = 'claim'").unwrap();
    until("the receipt is deleted", || keys() == ["kept"]);
}
