//! What an autoscaler reads.

use serde_json::json;

use super::Served;
use crate::common::Fixture;

#[test]
fn demand_and_durations_are_published() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    assert_eq!(server.ok("GET Q/demand", ""), json!({ "demand": 0 }));
    let ids = [(); 5].map(|()| server.add());
    fixture.ok("limits set all --queue transactions/t --concurrency 3");
    server.ok("POST Q/claim", r#"{"robot": "r", "count": 2}"#);
    let ends = [(&ids[0], "succeeded"), (&ids[1], "release")]
        .map(|(id, outcome)| json!({ "id": id, "fence": 1, "outcome": outcome }));
    for _ in 0..2 {
        server.ok("POST Q/settle", &json!({ "robot": "r", "settlements": ends }).to_string());
    }
    server.ok("POST Q/claim", r#"{"robot": "r"}"#);
    assert_eq!(server.ok("GET Q/demand", "")["demand"], 3);
    let metrics =
        server.send("GET /metrics", &[], "").text.replace(r#"namespace="transactions/t",queue="transactions/t""#, "t");
    for line in
        ["acta_demand{t} 3", "acta_job_wait_seconds_count{t} 2", r#"acta_job_run_seconds_bucket{t,le="3600"} 1"#]
    {
        assert!(metrics.lines().any(|other| other == line), "{line} in {metrics}");
    }
}
