//! The scheduler, on a clock that the test moves.

use std::sync::Arc;

use acta::{Definition, Json, Ledger, Missed, Name, Overlap, Schedule, Scheduler, State};
use acta_testkit::desk::{Desk, book};

fn every(expression: &str) -> acta::Result<Schedule> {
    Schedule::raw(Definition::new(Name::new("name", "report")?), "q".parse()?, expression, Json::null())
}

/// Two peers tick after each pause, in seconds. Returns the states of the jobs and the number of skipped ticks.
async fn run(schedule: Schedule, pauses: &[i64]) -> (Vec<State>, u64) {
    let desk = Desk::open(book);
    let ledger = Ledger::by_clock(Arc::clone(&desk.store), desk.clock.clone());
    let peers = [(); 2].map(|()| Scheduler::new(&ledger).schedule(schedule.clone()));
    peers[0].tick().await.unwrap();
    desk.clock.advance_ms(ledger.schedules().await.unwrap()[0].next_at.unwrap().since_ms(ledger.clock().now()));
    for pause in pauses {
        desk.pass(*pause);
        tokio::try_join!(peers[0].tick(), peers[1].tick()).unwrap();
    }
    let mut states: Vec<_> = desk.all("q").await.iter().map(|found| found.job.standing.state).collect();
    states.sort();
    (states, ledger.schedules().await.unwrap()[0].skipped)
}

#[tokio::test]
async fn missed_and_overlapping_ticks_follow_their_policies() {
    use State::{Blocked, Ready};
    let hourly = || every("@hourly").unwrap();
    assert_eq!(run(hourly(), &[0, 3_599, 30]).await, (vec![Ready; 2], 0));
    assert_eq!(run(hourly(), &[0, 3 * 3_600 + 90]).await, (vec![Ready], 3));
    assert_eq!(run(hourly(), &[0, 3 * 3_600 + 30]).await, (vec![Ready; 2], 2));
    assert_eq!(run(hourly().missed(Missed::Once), &[0, 3 * 3_600 + 90]).await, (vec![Ready; 2], 2));
    assert_eq!(run(hourly().overlap(Overlap::Skip), &[0, 3_600]).await, (vec![Ready], 1));
    assert_eq!(run(hourly().overlap(Overlap::Queue), &[0, 3_600]).await, (vec![Blocked, Ready], 0));
    assert_eq!(run(every("@every 1s").unwrap(), &[0, 9]).await, (vec![Ready; 10], 0));
}

#[tokio::test]
async fn a_pause_survives_a_restart_and_nothing_is_caught_up() {
    let desk = Desk::open(book);
    let ledger = Ledger::by_clock(Arc::clone(&desk.store), desk.clock.clone());
    let restarted = async || Scheduler::new(&ledger).schedule(every("@every 1s").unwrap()).tick().await.unwrap();
    restarted().await;
    ledger.set_schedule_paused("report", true).await.unwrap();
    desk.pass(5);
    restarted().await;
    ledger.trigger_schedule("report").await.unwrap();
    ledger.set_schedule_paused("report", false).await.unwrap();
    desk.pass(1);
    restarted().await;
    assert_eq!(desk.all("q").await.len(), 2);
}

#[test]
fn a_schedule_that_cannot_fire_is_refused() {
    for expression in ["0 0 30 2 *", "61 * * * *", "* *", "@every 0s", ""] {
        assert!(every(expression).unwrap_err().is_invalid(), "{expression}");
    }
    assert!(every("@daily").unwrap().timezone("Berlin").is_err());
}
