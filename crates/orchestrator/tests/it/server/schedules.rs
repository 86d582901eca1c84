//! The tick of a scheduled job, and the removal of a schedule.

use super::Served;
use crate::common::{Desk, until};

#[test]
fn a_job_gets_its_tick_and_its_schedule_can_be_removed() {
    let desk = Desk::new();
    desk.shell(r#"echo "$ACTA_ITEM_ID $ACTA_SCHEDULED_AT" >>ticks"#, r#", "schedule": "@every 1s""#);
    let server = Served::start(&desk, &["--jobdefs", "job.json"]);
    until("a job has run", || desk.read("ticks").contains('\n'));
    let ticks = desk.read("ticks");
    let (id, tick) = ticks.lines().next().unwrap().split_once(' ').unwrap();
    assert_eq!(server.ok(&format!("GET /jobs/{id}"), "")["scheduledAt"], tick);
    assert_eq!(tick.parse::<acta_core::Timestamp>().unwrap().as_millis() % 1_000, 0);
    desk.ok("schedules remove work");
    assert_eq!(server.ok("GET /audit", "")["items"][0]["action"], "remove schedule work");
    assert_eq!(server.send("POST /schedules/work/remove", &[], "").status, 404);
}
