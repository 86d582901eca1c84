//! The real worker, maintenance, scheduler and relay loops in virtual time, under random faults.
//!
//! A seed decides the settings, the jobs and the faults, and replays exactly. The result is judged only by the manual's
//! guarantees. `one_simulated_seed` repeats `ACTA_SEED` for `ACTA_MINUTES`, and prints its story.

mod blame;
mod handlers;
mod http;
mod judge;
mod operator;
mod outbox;
mod process;
mod slots;
mod streams;
mod world;

use std::panic::{catch_unwind, resume_unwind};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use acta_testkit::fixture::{Provider, reference};

use crate::promises::{on_postgres, on_sqlite};
use world::World;

/// Runs a seed with faults for this many minutes, and then without until every job has ended. Returns its story.
fn simulate(provider: Option<Provider>, seed: u64, minutes: i64) -> Vec<String> {
    World::new(provider.unwrap_or(reference), provider.is_some(), seed).run(minutes * 60)
}

fn minutes() -> i64 {
    std::env::var("ACTA_MINUTES").map_or(60, |minutes| minutes.parse().unwrap())
}

#[test]
fn fixed_seeds_keep_the_guarantees() {
    for seed in 0..4 {
        simulate(None, seed, 10);
    }
}

#[test]
fn a_seed_replays_exactly() {
    let story = simulate(None, 4, 10);
    assert!(story.len() > 20, "{story:?}");
    assert_eq!(story, simulate(None, 4, 10));
}

#[test]
fn a_seed_keeps_the_guarantees_on_sqlite() {
    simulate(Some(on_sqlite), 5, 3);
}

#[test]
#[ignore = "needs PostgreSQL; runs in ./test full"]
fn seeds_keep_the_guarantees_on_postgres() {
    for seed in 5..acta_testkit::scaled(7, 11) {
        simulate(Some(on_postgres), seed, 3);
    }
}

#[test]
#[ignore = "runs in ./test long"]
fn one_simulated_seed() {
    println!("{}", simulate(None, acta_testkit::seed(), minutes()).join("\n"));
}

/// Ten minutes have as many jobs as an hour, and so more faults for each second that is simulated.
#[test]
#[ignore = "slow; runs in ./test full"]
fn many_simulated_short_seeds_keep_the_guarantees() {
    for seed in 100..acta_testkit::scaled(140, 300) {
        simulate(None, seed, 10);
    }
}

/// `ACTA_SEEDS` sets their number. Every 500th also runs on SQLite and PostgreSQL, for ten minutes.
#[test]
#[ignore = "runs in ./test long"]
fn many_simulated_seeds() {
    let (first, threads) = (acta_testkit::seed(), std::thread::available_parallelism().unwrap().get());
    let count = std::env::var("ACTA_SEEDS").map_or(10_000, |count| count.parse().unwrap());
    let next = AtomicU64::new(1);
    let work = || {
        for number in std::iter::repeat_with(|| next.fetch_add(1, Relaxed)).take_while(|number| *number <= count) {
            simulate(None, first + number, minutes());
            if number % 500 == 0 {
                simulate(Some(on_sqlite), first + number, 10);
                simulate(Some(on_postgres), first + number, 10);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..threads {
            // The first failure stops the other threads.
            scope.spawn(|| {
                catch_unwind(work).unwrap_or_else(|panic| {
                    next.store(count + 1, Relaxed);
                    resume_unwind(panic)
                });
            });
        }
    });
}
