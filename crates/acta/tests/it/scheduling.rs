//! The scheduler, on a clock that the test moves.

use std::sync::Arc;

use acta::{Definition, Json, Ledger, Missed, Name, Overlap, Schedule, Scheduler, State};
use acta_testkit::fixture::{Fixture, reference};

fn every(expression: &str) -> acta::Result<Schedule> {
    Schedule::raw(Definition::new(Name::new("name", "report")?), "q".parse()?, expression, Json::null())
}

/// Two peers tick after each pause, in seconds. Returns the states of the jobs and the number of skipped ticks.
async fn run(schedule: Schedule, pauses: &[i64]) -> (Vec<State>, u64) {
    let fixture = Fixture::open(reference);
    let ledger = Ledger::by_clock(Arc::clone(&fixture.store), fixture.clock.clone());
    let peers = [(); 2].map(|()| Scheduler::new(&ledger).schedule(schedule.clone()));
    peers[0].tick().await.unwrap();
    fixture.clock.advance_ms(ledger.schedules().await.unwrap()[0].next_at.unwrap().since_ms(ledger.clock().now()));
    for pause in pauses {
        fixture.pass(*pause);
        tokio::try_join!(peers[0].tick(), peers[1].tick()).unwrap();
    }
    let mut states: Vec<_> = fixture.all("q").await.iter().map(|found| found.job.standing.state).collect();
    states.sort();
    (states, ledger.schedules().await.unwrap()[0].skipped)
}

#[tokio::test]
async fn missed_and_overlapping_ticks_follow_their_policies() {
    use State::{Blocked, Ready};
    let hourly = || every("@hourly").unwrap();
    assert_eq!(run(hourly(), &[0, 3_599, 30]).await, (vec![Ready; 2], 0));
    assert_eq!(run(hourly().missed(Missed::Skip), &[0, 3 * 3_600 + 90]).await, (vec![Ready], 3));
    assert_eq!(run(hourly().missed(Missed::Skip), &[0, 3 * 3_600 + 30]).await, (vec![Ready; 2], 2));
    assert_eq!(run(hourly(), &[0, 3 * 3_600 + 90]).await, (vec![Ready; 2], 2));
    assert_eq!(run(hourly().overlap(Overlap::Skip), &[0, 3_600]).await, (vec![Ready], 1));
    assert_eq!(run(hourly().overlap(Overlap::Queue), &[0, 3_600]).await, (vec![Blocked, Ready], 0));
    assert_eq!(run(every("@every 1s").unwrap(), &[0, 9]).await, (vec![Ready; 10], 0));
}

#[tokio::test]
async fn a_pause_survives_a_restart_and_nothing_is_caught_up() {
    let fixture = Fixture::open(reference);
    let ledger = Ledger::by_clock(Arc::clone(&fixture.store), fixture.clock.clone());
    let restarted = async || Scheduler::new(&ledger).schedule(every("@every 1s").unwrap()).tick().await.unwrap();
    restarted().await;
    ledger.schedule("report").pause().await.unwrap();
    fixture.pass(5);
    restarted().await;
    ledger.schedule("report").trigger().await.unwrap();
    ledger.schedule("report").resume().await.unwrap();
    fixture.pass(1);
    restarted().await;
    assert_eq!(fixture.all("q").await.len(), 2);
}

#[test]
fn a_schedule_that_cannot_fire_is_refused() {
    for expression in ["0 0 30 2 *", "61 * * * *", "* *", "@every 0s", ""] {
        assert!(every(expression).unwrap_err().is_invalid(), "{expression}");
    }
    assert!(every("@daily").unwrap().timezone("Berlin").is_err());
}

/// A ledger whose clock stands at 09:12:00.
fn ledger() -> (Fixture, Ledger) {
    let fixture = Fixture::open(reference);
    let ledger = Ledger::by_clock(Arc::clone(&fixture.store), fixture.clock.clone());
    (fixture, ledger)
}

async fn started(ledger: &Ledger, expression: &str) -> Scheduler {
    let scheduler = Scheduler::new(ledger).schedule(every(expression).unwrap());
    scheduler.tick().await.unwrap();
    scheduler
}

/// The numbers of jobs and of skipped ticks.
async fn counts(ledger: &Ledger) -> (usize, u64) {
    let jobs = ledger.store().search(acta_core::interface::JobQuery::new().limit(1_000)).await.unwrap().jobs;
    (jobs.len(), ledger.schedules().await.unwrap()[0].skipped)
}

#[tokio::test]
async fn a_schedule_follows_a_clock_that_is_set_back() {
    const DAY: i64 = 86_400;
    let (fixture, ledger) = ledger();
    let scheduler = started(&ledger, "* * * * *").await;
    // The tick that fired a day early fires again when it is really due. After a small correction it does not.
    for (seconds, jobs) in [(DAY, 1), (-DAY, 1), (60, 2), (DAY - 90, 2), (30, 3), (-30, 3), (30, 3), (60, 4)] {
        fixture.pass(seconds);
        scheduler.tick().await.unwrap();
        assert_eq!(counts(&ledger).await.0, jobs, "at {}", fixture.clock_at());
    }
}

#[tokio::test]
async fn the_newest_running_declaration_is_in_force() {
    let (fixture, ledger) = ledger();
    let old = started(&ledger, "@every 10s").await;
    fixture.pass(1);
    let new = started(&ledger, "@yearly").await;
    for _ in 0..60 {
        fixture.pass(1);
        tokio::try_join!(old.tick(), new.tick()).unwrap();
    }
    assert_eq!(counts(&ledger).await, (0, 0));
    // The deployment is rolled back. The ticks since its last sign of life are not lost.
    for _ in 0..30 {
        fixture.pass(1);
        old.tick().await.unwrap();
    }
    assert_eq!(counts(&ledger).await, (3, 0));
    // It was only frozen.
    new.tick().await.unwrap();
    assert_eq!(ledger.schedules().await.unwrap()[0].schedule.expression, "@yearly");
}

#[tokio::test]
async fn due_ticks_survive_a_new_timetable_and_are_counted_at_a_pause() {
    let (fixture, ledger) = ledger();
    drop(started(&ledger, "* * * * *").await);
    fixture.pass(190);
    drop(started(&ledger, "@every 1s").await);
    assert_eq!(counts(&ledger).await, (1, 2));
    fixture.pass(50_000);
    ledger.schedule("report").pause().await.unwrap();
    assert_eq!(counts(&ledger).await, (1, 50_002));
}

#[tokio::test]
async fn a_step_of_one_is_a_star_and_two_day_fields_are_alternatives() {
    let upcoming = async |expression, count| {
        let (_fixture, ledger) = ledger();
        let schedule = every(expression).unwrap().timezone("Europe/Berlin").unwrap();
        Scheduler::new(&ledger).schedule(schedule).tick().await.unwrap();
        ledger.schedules().await.unwrap()[0].upcoming(count).unwrap()
    };
    // 600 hours include the end of daylight saving.
    for (stepped, plain) in
        [("0 9 */1 * MON", "0 9 * * MON"), ("0 9 7 */1 */1", "0 9 7 * *"), ("30 */1 * * *", "30 * * * *")]
    {
        assert!(upcoming(stepped, 600).await == upcoming(plain, 600).await, "{stepped}");
    }
    let days = ["05", "07", "12"].map(|day| format!("2026-10-{day}T07:00:00Z").parse().unwrap());
    assert_eq!(upcoming("0 9 7 * MON", 3).await, days);
}

#[tokio::test]
async fn a_late_job_knows_its_tick_and_a_removed_schedule_returns_only_with_a_new_scheduler() {
    let (fixture, ledger) = ledger();
    let scheduler = started(&ledger, "* * * * *").await;
    fixture.pass(90);
    scheduler.tick().await.unwrap();
    assert_eq!(fixture.all("q").await[0].job.identity.scheduled_at(), Some(Fixture::at(60)));
    ledger.schedule("report").remove().await.unwrap();
    fixture.pass(60);
    scheduler.tick().await.unwrap();
    assert!(ledger.schedule("report").remove().await.unwrap_err().is_not_found());
    drop(started(&ledger, "* * * * *").await);
    assert_eq!(counts(&ledger).await, (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn on_postgres_a_machine_with_a_wrong_clock_does_not_move_the_schedule() {
    use acta_testkit::postgres::{Database, Server};
    let database = Database::new(Server::shared_url(), None);
    let ledger = Ledger::open(&database.url()).await.unwrap();
    drop(started(&ledger, "@every 36500d").await);
    let next_at = ledger.schedules().await.unwrap()[0].next_at.unwrap();
    let ahead = Ledger::by_clock(Arc::clone(ledger.store()), Arc::new(acta::ManualClock::new(next_at)));
    drop(started(&ahead, "@every 36500d").await);
    assert_eq!(counts(&ledger).await, (0, 0));
}

#[tokio::test]
async fn a_clock_that_is_briefly_behind_repeats_no_tick() {
    let (fixture, ledger) = ledger();
    let scheduler = Scheduler::new(&ledger).schedule(every("13 9 * * *").unwrap().missed(Missed::Once));
    for seconds in [0, 60, -20_000, 40_000] {
        fixture.pass(seconds);
        scheduler.tick().await.unwrap();
    }
    assert_eq!(counts(&ledger).await, (1, 0));
}

#[tokio::test]
async fn a_stored_schedule_follows_the_same_policies_and_yields_only_to_a_starting_scheduler() -> acta::Result<()> {
    let fixture = Fixture::open(reference);
    let ledger = Ledger::by_clock(Arc::clone(&fixture.store), fixture.clock.clone());
    let (hourly, handle) = (every("@every 1h")?.overlap(Overlap::Skip), ledger.schedule("report"));
    let (stored, own) = (Scheduler::new(&ledger).with_stored(), Scheduler::new(&ledger).schedule(every("@yearly")?));
    own.tick().await?;
    assert!(ledger.store_schedule(hourly.clone()).await.unwrap_err().to_string().contains("a Rust scheduler"));
    handle.remove().await?;

    let first = ledger.store_schedule(hourly.clone()).await?.next_at.unwrap();
    fixture.clock.advance_ms(first.since_ms(ledger.clock().now()));
    // Neither a repeated declaration nor the former owner takes the due tick away.
    assert_eq!(ledger.store_schedule(hourly.clone()).await?.next_at, Some(first));
    Scheduler::new(&ledger).tick().await?;
    own.tick().await?;
    assert_eq!(handle.status().await?.last_job, None);
    for _ in 0..2 {
        tokio::try_join!(stored.tick(), stored.tick())?;
        fixture.pass(3_600);
    }
    assert_eq!((fixture.all("q").await.len(), handle.status().await?.skipped), (1, 1));

    handle.pause().await?;
    let changed = ledger.store_schedule(every("@daily")?).await?;
    assert_eq!((changed.paused, changed.next_at), (true, None));

    Scheduler::new(&ledger).schedule(every("@daily")?).tick().await?;
    assert_eq!(handle.status().await?.stored_by, None);
    assert!(handle.withdraw(&"q".parse()?).await.is_err());
    Ok(())
}

#[tokio::test]
async fn deleting_a_queue_withdraws_only_its_stored_schedules() -> acta::Result<()> {
    let fixture = Fixture::open(reference);
    let ledger = Ledger::by_clock(Arc::clone(&fixture.store), fixture.clock.clone());
    let (queue, other) = (ledger.queue("q")?, Definition::new(Name::new("name", "other")?));
    ledger.store_schedule(Schedule::raw(other, "other".parse()?, "@hourly", Json::null())?).await?;
    ledger.store_schedule(every("@hourly")?).await?;
    let undo = Definition::new(Name::new("name", "undo")?);
    ledger.store_schedule(Schedule::raw(undo, "q.on-failure".parse()?, "@hourly", Json::null())?).await?;
    ledger.schedule("report").pause().await?;
    fixture.add_one("q", acta_testkit::fixture::new_job()).await;
    assert!(queue.delete(false).await.is_err());
    assert_eq!(ledger.schedules().await?.len(), 3, "a refused deletion changes nothing");

    queue.delete(true).await?;
    let left = ledger.schedules().await?;
    assert_eq!(left.iter().map(|status| status.schedule.name.as_str()).collect::<Vec<_>>(), ["other"]);
    assert!(queue.delete(true).await.unwrap_err().is_not_found());
    assert!(!ledger.store_schedule(every("@hourly")?).await?.paused);
    Ok(())
}

/// Deletes the queue `q` just before a tick's job reaches the store, and ticks just after a deletion.
struct Racing(Ledger);

macro_rules! race {
    ($this:ident.delete_queue($($argument:ident),*)) => {{
        $this.0.store().delete_queue($($argument),*).await?;
        Scheduler::new(&$this.0).with_stored().tick().await
    }};
    ($this:ident.add($batch:ident)) => {{
        $this.0.queue("q")?.delete(true).await?;
        $this.0.store().add($batch).await
    }};
    ($this:ident.$method:ident($($argument:ident),*)) => { $this.0.store().$method($($argument),*).await };
}

#[allow(clippy::wildcard_imports, reason = "the generated methods use the types of every call")]
const _: () = {
    use std::path::PathBuf;

    use acta_core::{forward_store, interface::*, model::*, value::*};

    impl Store for Racing {
        forward_store!(race);

        fn is_parallel(&self) -> bool {
            false
        }
    }
};

#[tokio::test]
async fn a_tick_during_a_deletion_does_not_bring_the_queue_back() -> acta::Result<()> {
    for is_tick_first in [true, false] {
        let fixture = Fixture::open(reference);
        let ledger = Ledger::by_clock(Arc::clone(&fixture.store), fixture.clock.clone());
        ledger.store_schedule(every("@every 1m")?).await?;
        fixture.configure("q", r#"{"maxAttempts": 2}"#).await;
        fixture.pass(60);
        let racing = Ledger::by_clock(Arc::new(Racing(ledger.clone())), fixture.clock.clone());
        if is_tick_first {
            Scheduler::new(&racing).with_stored().tick().await?;
        } else {
            racing.queue("q")?.delete(false).await?;
        }
        assert!(ledger.schedules().await?.is_empty() && !ledger.queue("q")?.exists().await?, "{is_tick_first}");
    }
    Ok(())
}

#[tokio::test]
async fn a_tick_waits_for_room_in_a_full_queue() {
    let fixture = Fixture::open(reference);
    fixture.configure("q", r#"{"maxBacklog": 1}"#).await;
    fixture.add_one("q", acta_testkit::fixture::new_job()).await;
    let ledger = Ledger::by_clock(Arc::clone(&fixture.store), fixture.clock.clone());
    let scheduler = Scheduler::new(&ledger).schedule(every("@every 1m").unwrap());
    scheduler.tick().await.unwrap();
    fixture.pass(60);
    assert!(scheduler.tick().await.unwrap_err().is_queue_full());
    fixture.done("q", &fixture.claim_one("q", "r").await).await;
    scheduler.tick().await.unwrap();
    assert_eq!(fixture.claim_one("q", "r").await.identity.scheduled_at(), Some(Fixture::at(60)));
}
