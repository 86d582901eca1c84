//! A worker for several queues.

use super::Shop;

#[test]
fn one_robot_serves_three_queues() {
    let fixture = Shop::new().fixture;
    for queue in ["c", "b", "a"] {
        let jobdef = serde_json::json!({ "name": queue, "command": ["sh", "-c", "printf $ACTA_QUEUE >> order"] });
        fixture.write(&format!("root/jobdefs/{queue}.json"), &jobdef.to_string());
        for _ in 0..2 {
            fixture.ok(&format!("buildout add --queue {queue} --job-name {queue}"));
        }
    }
    fixture.ok("worker --queue a --queue b=2 --queue c --robots 1 --once");
    assert_eq!(fixture.read("root/jobdefs/order"), "abcbac");
}

#[test]
fn a_jobdef_of_the_failure_queue_handles_failures_and_leaves_the_definition_alone() {
    let fixture = Shop::new().fixture;
    for (queue, attempts, script) in [("pay", 1, "exit 1"), ("pay.on-failure", 9, "echo \"$ACTA_FAILURE\" > seen")] {
        let jobdef = serde_json::json!({
            "name": "charge", "queue": queue, "maxAttempts": attempts, "command": ["sh", "-c", script],
        });
        fixture.write(&format!("root/jobdefs/{queue}.json"), &jobdef.to_string());
    }
    for _ in 0..2 {
        let id = fixture.ok("buildout add --queue pay --job-name charge");
        fixture.ok("worker --queue pay --queue pay.on-failure --robots 1 --once");
        let seen: serde_json::Value = serde_json::from_str(&fixture.read("root/jobdefs/seen")).unwrap();
        assert!(seen["id"] == id.trim() && seen["attempts"] == 1, "{seen}");
    }
}
