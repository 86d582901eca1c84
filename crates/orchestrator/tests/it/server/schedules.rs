//! The tick of a scheduled job, and the removal of a schedule.

use super::Served;
use crate::common::{Fixture, until};

#[test]
fn a_job_gets_its_tick_and_its_schedule_can_be_removed() {
    let fixture = Fixture::new();
    fixture.shell(r#"echo "$ACTA_ITEM_ID $ACTA_SCHEDULED_AT" >>ticks"#, r#", "schedule": "@every 1s""#);
    let server = Served::start(&fixture, &["--jobdefs", "job.json"]);
    until("a job has run", || fixture.read("ticks").contains('\n'));
    let ticks = fixture.read("ticks");
    let (id, tick) = ticks.lines().next().unwrap().split_once(' ').unwrap();
    assert_eq!(server.ok(&format!("GET /jobs/{id}"), "")["scheduledAt"], tick);
    assert_eq!(tick.parse::<acta_core::Timestamp>().unwrap().as_millis() % 1_000, 0);
    fixture.ok("schedules remove work");
    assert_eq!(server.ok("GET /audit", "")["items"][0]["action"], "remove schedule work");
    assert_eq!(server.send("POST /schedules/work/remove", &[], "").status, 404);
}
