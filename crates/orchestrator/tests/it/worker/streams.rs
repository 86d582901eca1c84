//! The lines that a robot's program appends to its stream file.

use acta_core::{JobId, State};
use serde_json::{Value, json};

use super::Shop;
use crate::common::until;

impl Shop {
    fn emitted(&self, id: &JobId) -> Value {
        let events = self.fixture.json(&format!("jobs stream {id}"));
        events.iter().filter(|event| event["type"] == "data").map(|it| json!([it["stream"], it["value"]])).collect()
    }
}

#[test]
fn a_programs_lines_are_live_and_its_next_attempt_replaces_them() {
    let shop = Shop::new();
    let script = r#"echo "{\"value\": $ACTA_FENCE}" >> "$ACTA_STREAM_FILE"
        until test -e ../../go; do sleep 0.05; done
        printf '\r\n{"value": "end", "stream": "tokens"}' >> "$ACTA_STREAM_FILE"; test $ACTA_FENCE = 2"#;
    shop.define("talk", script, "");
    shop.fixture.ok("queues set jobs/work --backoff none --max-attempts 2");
    let (id, worker) = (shop.put("talk", "null"), shop.start(&[]));
    until("the first event", || shop.emitted(&id) == json!([[null, 1]]));
    shop.fixture.write("go", "");
    until("the success", || shop.state(&id) == State::Succeeded);
    assert_eq!(shop.emitted(&id), json!([[null, 2], ["tokens", "end"]]));
    worker.stop();
}

#[test]
fn a_line_that_is_no_event_fails_the_job_with_its_number() {
    let shop = Shop::new();
    shop.define("talk", r#"printf '{"value": 1}\nhello\n' >> "$ACTA_STREAM_FILE""#, "");
    let (id, worker) = (shop.put("talk", "null"), shop.start(&[]));
    until("the failure", || shop.state(&id) == State::Failed);
    let (job, emitted) = (shop.job(&id), shop.emitted(&id));
    assert!(job.detail.exception.unwrap().message.contains("line 2 must be like"));
    assert_eq!((job.standing.fence, emitted), (1, json!([[null, 1]])));
    worker.stop();
}
