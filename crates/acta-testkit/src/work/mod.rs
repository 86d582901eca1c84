//! Guards against costs that grow with the ledger. They count work instead of timing it, at one size and at ten times that.

pub mod scenarios;

use async_trait::async_trait;

use crate::Fixture;
use crate::postgres::{Server, sql};

/// The smaller size. It exceeds the number of jobs that one transaction parks, ends or purges.
pub const SMALL: usize = 5_000;

/// What a store has done. The unit is the provider's own: steps of SQLite's virtual machine, or PostgreSQL's buffers.
#[derive(Clone, Copy, Debug, Default)]
pub struct Work {
    /// The work of the largest write, which other writers had to wait for.
    pub largest: u64,
    /// The work of all reads and writes.
    pub total: u64,
    /// The statements sent over a connection.
    pub statements: u64,
    /// The bytes of the pages that were read.
    pub bytes: u64,
}

/// Counts a store's work.
#[async_trait]
pub trait Meter: Send + Sync {
    /// The work since the last call.
    async fn take(&self) -> Work;

    /// Does the housekeeping that the database would have done in the background.
    async fn tidy(&self) {}
}

/// A ledger whose work is counted, and the counts so far.
pub struct Rig {
    /// The ledger.
    pub fixture: Fixture,
    meter: Box<dyn Meter>,
    measured: Vec<(&'static str, Work)>,
}

impl Rig {
    /// Counts the work of `fixture` with `meter`.
    pub fn new(fixture: Fixture, meter: impl Meter + 'static) -> Self {
        Self { fixture, meter: Box::new(meter), measured: Vec::new() }
    }

    /// See [`Meter::tidy`].
    pub async fn tidy(&self) {
        self.meter.tidy().await;
    }

    /// Runs an operation and keeps its work under `name`.
    pub async fn measure<T>(&mut self, name: &'static str, operation: impl AsyncFnOnce(&Fixture) -> T) -> T {
        self.meter.take().await;
        let result = operation(&self.fixture).await;
        self.measured.push((name, self.meter.take().await));
        result
    }
}

/// Runs a scenario at two sizes, and checks with `is_flat` each operation that it has measured.
pub fn compare(
    open: impl Fn() -> Rig,
    sizes: [usize; 2],
    scenario: &impl AsyncFn(&mut Rig, usize),
    is_flat: impl Fn(Work, Work) -> bool,
) {
    let [small, large] = sizes.map(|size| {
        let mut rig = open();
        crate::block_on(scenario(&mut rig, size));
        rig.measured
    });
    assert!(!small.is_empty() && small.iter().all(|(_, work)| work.total > 0), "nothing was counted: {small:#?}");
    let grown: Vec<_> = small.iter().zip(&large).filter(|(small, large)| !is_flat(small.1, large.1)).collect();
    assert!(grown.is_empty(), "these grow from {sizes:?}: {grown:#?}");
}

/// Deeper indexes and dead rows cost a little; ten times the size must not cost three times as much.
pub fn is_flat(small: u64, large: u64) -> bool {
    large <= 3 * small + 100
}

/// Generates the tests that every indexed store must pass: `work_guards!(function_that_opens_a_rig, "reason");`.
/// They are ignored for that reason.
#[macro_export]
macro_rules! work_guards {
    ($open:path, $reason:literal) => {
        $crate::work_guards!($open, $reason, [$crate::work::SMALL, 10 * $crate::work::SMALL], |small, large| {
            $crate::work::is_flat(small.largest, large.largest)
        }, held_back_jobs_are_parked_and_unparked_in_rounds, expired_jobs_are_ended_in_rounds, a_queue_is_deleted_in_rounds);
        $crate::work_guards!($open, $reason, [$crate::work::SMALL, 10 * $crate::work::SMALL], |small, large| {
            $crate::work::is_flat(small.total, large.total)
        }, nothing_reads_the_history_or_the_backlog, a_held_back_backlog_delays_no_other_job,
            a_search_by_metadata_reads_no_other_jobs);
        $crate::work_guards!($open, $reason, [30, 300], |small, large| 2 * large.total <= 3 * small.total + 20,
            a_step_or_a_wait_costs_the_same_after_many_others);
        $crate::work_guards!($open, $reason, [100, 1_000_000], |small, large| large.bytes < small.bytes + 500_000,
            counts_and_explanations_read_no_payloads, saving_a_step_reads_no_other_value);
    };
    ($open:path, $reason:literal, $sizes:expr, $is_flat:expr, $($scenario:ident),*) => {
        $(#[test]
        #[ignore = $reason]
        fn $scenario() {
            $crate::work::compare($open, $sizes, &$crate::work::scenarios::$scenario, $is_flat);
        })*
    };
}

/// Counts the statements and buffers of one database with `pg_stat_statements`.
#[derive(Debug)]
pub struct PostgresMeter(String);

impl PostgresMeter {
    /// A server that has the extension. Nothing but the test vacuums it, so that the counts repeat.
    pub fn server() -> Server {
        Server::start(&["shared_preload_libraries=pg_stat_statements", "autovacuum=off", "fsync=off"])
    }

    /// Counts the work in the database at `url`, on such a server.
    pub fn new(url: &str) -> Self {
        sql(url, "CREATE EXTENSION pg_stat_statements").unwrap();
        Self(url.into())
    }
}

#[async_trait]
impl Meter for PostgresMeter {
    /// A statement's calls are averaged. Those that call a function of the ledger or change rows count as writes.
    async fn take(&self) -> Work {
        const QUERY: &str = "
            SELECT concat_ws(' ', coalesce(max(blocks / calls) FILTER (WHERE query ~ 'acta\\._|UPDATE|DELETE'), 0),
                             coalesce(sum(blocks), 0), coalesce(sum(calls), 0))
            FROM (SELECT query, calls, shared_blks_hit + shared_blks_read AS blocks FROM pg_stat_statements
                  WHERE query !~ 'pg_stat_statements') s;
            SELECT pg_stat_statements_reset()";
        let numbers: Vec<u64> = sql(&self.0, QUERY).unwrap()[0].split(' ').map(|text| text.parse().unwrap()).collect();
        Work { largest: numbers[0], total: numbers[1], statements: numbers[2], bytes: numbers[1] * 8_192 }
    }

    async fn tidy(&self) {
        sql(&self.0, "VACUUM ANALYZE").unwrap();
    }
}
