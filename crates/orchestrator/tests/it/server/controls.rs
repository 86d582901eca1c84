//! Timeouts, debouncing, kept steps, held lanes and turns, over HTTP and with real processes.

use serde_json::json;

use super::Served;
use super::fixing::reject;
use crate::common::{Fixture, PROVIDERS};

#[test]
#[ignore = "needs PostgreSQL"]
fn the_controls_work_over_http_on_every_provider() {
    for fixture in PROVIDERS.map(Fixture::on) {
        let server = Served::start(&fixture, &[]);
        let settings =
            json!({"timeout": "1h", "onLaneFailure": "hold", "fairBy": "/customer", "fairWeights": {"Firm 1": 2}});
        assert_eq!(server.ok("PUT Q", &settings.to_string())["settings"], settings);
        for wrong in
            [r#"{"timeout": "0s"}"#, r#"{"fairBy": "customer"}"#, r#"{"fairBy": null}"#, r#"{"fairWeights": {"a": 0}}"#]
        {
            assert_eq!(server.send("PATCH Q", &[], wrong).status, 400, "{wrong}");
        }
        let ids = reject(&server, "Q", 2);
        assert_eq!(server.ok(&format!("GET /jobs/{}", ids[0]), "")["holdsLane"], true);
        let item = |n| json!({"lane": "l0", "dedupKey": "k", "onDuplicate": "replace", "timeout": "2m", "payload": n});
        let items = json!({"items": [item(1), item(2)]}).to_string();
        assert_eq!(server.ok("POST Q/items/preview", &items)["replaced"], 1);
        let added = server.ok("POST Q/items", &items)["items"][1].clone();
        let id = added["id"].as_str().unwrap();
        assert_eq!(added["replaced"], true);
        assert_eq!(server.ok(&format!("GET /jobs/{id}/explanation"), "")["reason"], "lane-held");
        assert!(fixture.ok("alerts").contains("Its head has failed and holds the lane"));
        assert_eq!(fixture.json("lanes show l0 --queue transactions/t").len(), 2);

        server.ok(&format!("POST /jobs/{}/skip", ids[0]), "{}");
        let claimed = server.ok("POST Q/claim", r#"{"robot": "r", "lease": "1h"}"#)["items"][0].clone();
        assert_eq!((&claimed["payload"], &claimed["timeoutAt"]), (&json!(2), &claimed["leaseExpiresAt"]));
        for changed in [true, false] {
            let sent =
                server.send(&format!("POST /jobs/{id}/signal"), &[("Idempotency-Key", "a")], r#"{"name": "paid"}"#);
            assert_eq!(sent.json["changed"], changed);
        }
        server.ok(&format!("POST /jobs/{id}/steps"), r#"{"robot": "r", "fence": 1, "name": "charge", "value": 1}"#);
        server.ok(&format!("POST /jobs/{id}/cancel"), r#"{"force": true}"#);
        let over =
            server.ok("POST /jobs/bulk/restart", &json!({"ids": [id], "keepSteps": false, "dryRun": true}).to_string());
        assert_eq!(over["repeats"], r#"these steps run again: "charge" in 1 job"#);
        server.ok("POST /jobs/bulk/restart", &json!({"ids": [id], "keepSteps": true}).to_string());
        assert_eq!(server.ok(&format!("GET /jobs/{id}/steps"), "")["items"][0]["name"], "charge");

        // A copy keeps the hold.
        fixture.ok("doctor");
        let from = match fixture.provider() {
            "sqlite" => "sqlite:root/acta.db".into(),
            "file" => "file:root".into(),
            _ => fixture.database_url().unwrap(),
        };
        fixture.ok(&format!("copy --from {from} --to sqlite:copy/acta.db"));
        let skipped = fixture.ok("lanes skip l1 --queue transactions/t --root copy --provider sqlite");
        assert!(skipped.contains("no longer holds its lane"), "{skipped}");
    }
}

#[test]
fn a_process_is_killed_by_the_timeout_of_its_queue() {
    for command in [
        "worker --queue transactions/t --robots 1 --once --jobdefs work.json",
        "drain --queue transactions/t --processor work.json",
        "drain --queue transactions/t --processor work.json --wave-size 2",
    ] {
        let fixture = Fixture::new();
        fixture.write(
            "work.json",
            r#"{"name": "work", "queue": "t", "command": ["sh", "-c", "trap '' TERM; sleep 600"]}"#,
        );
        fixture.ok("queues set --queue transactions/t --timeout 2s --max-attempts 1");
        let id = fixture.ok("buildout add --queue transactions/t --job-name work");
        let ended = fixture.run(&command.split(' ').collect::<Vec<_>>());
        let job = fixture.json(&format!("jobs show {}", id.trim())).remove(0);
        assert_eq!(
            (&job["exception"]["code"], &job["attempts"]),
            (&json!("timeout"), &json!(1)),
            "{command}: {ended:?}"
        );
    }
}

#[test]
fn a_job_that_was_replaced_offers_no_restart_and_a_key_option_needs_a_key() {
    let fixture = Fixture::new();
    let server = Served::start(&fixture, &[]);
    let add = || {
        server.ok("POST Q/items", r#"{"items": [{"dedupKey": "k", "onDuplicate": "replace"}]}"#)["items"][0]["id"]
            .take()
    };
    let id = add().as_str().unwrap().to_owned();
    fixture.ok(&format!("jobs run-now {id}"));
    assert!(fixture.ok(&format!("jobs show {id}")).contains("made due"));
    fixture.ok(&format!("jobs cancel {id}"));
    let offers_restart = || server.send(&format!("GET /ui/jobs/{id}"), &[], "").text.contains("/restart");
    assert!(offers_restart());
    add();
    assert!(!offers_restart());
    for body in [r#"{"items": [{"key": "k", "whileLive": true}]}"#, r#"[{"whileLive": true}]"#] {
        let refusal = server.send("POST Q/items", &[], body);
        assert!(refusal.status == 400 && refusal.text.contains("needs a deduplication key"), "{body}: {refusal:?}");
    }
}
