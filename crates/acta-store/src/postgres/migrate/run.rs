//! Executes a plan without holding up other processes for long.
//!
//! One connection keeps a transaction open, whose lock excludes other migrations; a session's lock would not survive a pooler.
//! A second one does the work. Each task records itself in its own transaction, so the next run resumes after a kill.
//!
//! Other migrations poll for that lock. If they blocked, a concurrent index build would wait for their snapshots.

use std::time::Duration;

use acta_core::interface::RecordKind;
use acta_core::model::WORKER_LOST;
use acta_core::{Format, Result};
use tokio::time::{Instant, sleep, timeout};

use super::Release;
use super::inspect::inspect;
use super::link::Link;
use super::plan::{self, Locks, MAX_WAIT_MS, Plan, Task};
use super::steps::Step;
use crate::failpoint::failpoint;
use crate::migration::{MigrateOptions, Migration, warn_of_first_workers};
use crate::postgres::codec::get;
use crate::postgres::connection::Connections;
use crate::postgres::records;
use crate::postgres::session::{params, statement};

/// The lock timeouts of successive attempts. The longer ones outlast a stream of short transactions.
const WAITS_MS: [u64; 5] = [100, 100, 200, 400, MAX_WAIT_MS];
const POLL: Duration = Duration::from_millis(100);
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// The longest wait for the transactions that blocked a step. Some of them may not be the cause.
const MAX_PAUSE: Duration = Duration::from_secs(30);
/// How long a batch should hold up the writers.
const BATCH_TIME: Duration = Duration::from_millis(50);
const BATCH_ROWS: (u64, u64) = (100, 50_000);
/// The first schema version that registers workers.
const WORKERS_FROM: i64 = 4;

/// Upgrades the ledger to `release`, and returns the migrations applied.
pub(in crate::postgres) async fn migrate(
    db: &Connections,
    release: &'static Release,
    options: &MigrateOptions,
) -> Result<Vec<&'static Migration>> {
    let (guard, mut progress) = (Link::open(db, "").await?, Progress(Instant::now()));
    // Most starts find nothing to do, and need neither a lock nor the owner's privileges.
    if Plan::new(release, inspect(db.place(), &guard.client, release).await?).is_empty() {
        return Ok(Vec::new());
    }
    let mut attempts = Attempts::default();
    loop {
        let plan = take_turn(db, &guard, release, &mut progress).await?;
        if plan.is_empty() {
            return guard.run("ROLLBACK").await.map(|()| Vec::new());
        }
        if attempts.0 == 0 {
            guard.peek(check_processes(&guard, &plan, options)).await?;
        }
        if plan.is_online() {
            let mut runner = Runner { work: open_untimed(db, &guard).await?, guard, progress };
            for task in plan.tasks() {
                let stopped = |_: &_| {
                    tracing::warn!("the migration has stopped; its finished steps stay, and the next one resumes");
                };
                runner.perform(task).await.inspect_err(stopped)?;
                failpoint("migration_step");
            }
            return runner.guard.run("ROLLBACK").await.map(|()| plan.migrations);
        }
        let title = "migrating in one transaction";
        if plan.found.is_some() && attempts.0 == 0 {
            progress.say(title);
        }
        let sql = plan::locked(Locks::Everything, attempts.wait_ms(), &plan.at_once());
        if attempts.run(&guard, &sql, Locks::Everything, title, &mut progress).await? {
            return Ok(plan.migrations);
        }
    }
}

/// Begins the transaction that excludes other migrations, and reads what they have left to do.
async fn take_turn(db: &Connections, guard: &Link, release: &'static Release, progress: &mut Progress) -> Result<Plan> {
    let is_granted = async |sql| get::<bool>(&guard.one(sql).await?, 0);
    loop {
        guard.run(statement!("begin_migration")).await?;
        if is_granted(statement!("try_migration_lock")).await?
            && guard.peek(is_granted(statement!("try_step_lock"))).await?
        {
            return Ok(Plan::new(release, guard.peek(inspect(db.place(), &guard.client, release)).await?));
        }
        guard.run("ROLLBACK").await?;
        progress.remind("waiting for another process's migration");
        sleep(POLL).await;
    }
}

/// Looks for the processes that the migration would stop admitting.
async fn check_processes(link: &Link, plan: &Plan, options: &MigrateOptions) -> Result<()> {
    let Some(found) = &plan.found else { return Ok(()) };
    options.check_format(found.format)?;
    if found.format != Format::UNRECORDED && plan.format.oldest > found.format.oldest {
        let rows = link.all(statement!("live_processes"), params![RecordKind::Process.name() => TEXT]).await?;
        options.check_processes(&rows.iter().map(records::decode).collect::<Result<Vec<_>>>()?, plan.format.oldest)?;
    } else if found.format == Format::UNRECORDED && found.version >= WORKERS_FROM {
        let rows = link.all(statement!("live_workers"), params![WORKER_LOST.as_millis() => INT8]).await?;
        warn_of_first_workers(&rows.iter().map(|row| get(row, 0)).collect::<Result<Vec<_>>>()?);
    }
    Ok(())
}

/// Opens a connection without the role's timeouts. An index build runs outside a transaction, so it cannot lift them.
async fn open_untimed(db: &Connections, guard: &Link) -> Result<Link> {
    let timeouts = guard.peek(guard.one(statement!("session_timeouts"))).await?;
    // A pooler may refuse start-up options.
    if let Some(options) = get::<Option<&str>>(&timeouts, 0)?
        && let Ok(link) = Link::open(db, options).await
    {
        return Ok(link);
    }
    Link::open(db, "").await
}

/// Logs progress. The field is the time of the last log line.
struct Progress(Instant);

impl Progress {
    fn say(&mut self, line: &str) {
        tracing::info!("migration: {line}");
        self.0 = Instant::now();
    }

    /// Reports unless something was reported recently.
    fn remind(&mut self, line: &str) {
        if self.0.elapsed() >= REPORT_INTERVAL {
            self.say(line);
        }
    }
}

/// How often a transaction has failed to get its locks.
#[derive(Default)]
struct Attempts(usize);

impl Attempts {
    fn wait_ms(&self) -> u64 {
        WAITS_MS[self.0 % WAITS_MS.len()]
    }

    /// Runs a transaction and returns whether it committed. If it met a lock, this first waits until another attempt is
    /// worthwhile.
    async fn run(
        &mut self,
        link: &Link,
        sql: &str,
        locks: Locks,
        title: &str,
        progress: &mut Progress,
    ) -> Result<bool> {
        match link.run(sql).await {
            Err(error) if error.is_busy() => link.run("ROLLBACK").await?,
            done => return done.map(|()| true),
        }
        // A lock request blocks all later calls, so do not repeat it while the same transactions are open.
        let is_own = locks == Locks::OwnWriters;
        let holders = async || -> Result<Vec<(String, String)>> {
            let rows = link.all(statement!("lock_holders"), params![is_own => BOOL]).await?;
            rows.iter().map(|row| Ok((get(row, 0)?, get(row, 1)?))).collect()
        };
        let (start, mut awaited) = (Instant::now(), holders().await?);
        sleep(Duration::from_millis(2 * self.wait_ms())).await;
        self.0 += 1;
        while start.elapsed() < MAX_PAUSE {
            let present = holders().await?;
            awaited.retain(|(transaction, _)| present.iter().any(|(other, _)| other == transaction));
            let Some((_, holder)) = awaited.first() else { break };
            progress.remind(&format!("{title}: waiting for the transaction of {holder}"));
            sleep(POLL).await;
        }
        progress.remind(&format!("{title}: the ledger is busy; trying again"));
        Ok(false)
    }
}

struct Runner {
    guard: Link,
    work: Link,
    progress: Progress,
}

impl Runner {
    async fn perform(&mut self, task: Task) -> Result<()> {
        self.progress.say(&task.to_string());
        match task {
            Task::Transaction { title, locks, sql } => {
                self.commit(&title, locks, |wait_ms| plan::transaction(locks, wait_ms, &sql)).await.map(drop)
            }
            Task::Index(step, name) => self.build_index(step, name).await,
            Task::Rewrite(step) => self.rewrite(step).await,
        }
    }

    /// Checks that the guard is still connected. Without its lock, another migration could have begun.
    async fn check_guard(&self) -> Result<()> {
        self.guard.run("SELECT").await
    }

    /// Repeats a transaction, given its lock timeout, until it commits. Returns how long the last attempt took.
    async fn commit(&mut self, title: &str, locks: Locks, sql: impl Fn(u64) -> String) -> Result<Duration> {
        let mut attempts = Attempts::default();
        loop {
            self.check_guard().await?;
            let (start, sql) = (Instant::now(), sql(attempts.wait_ms()));
            if attempts.run(&self.work, &sql, locks, title, &mut self.progress).await? {
                return Ok(start.elapsed());
            }
        }
    }

    async fn build_index(&mut self, step: Step, name: &str) -> Result<()> {
        let (state, (drop, create)) =
            (plan::fill(statement!("index_state"), &[("index", &name)]), plan::build_index(step, name));
        loop {
            self.check_guard().await?;
            let row = self.work.one(&state).await?;
            let built = match (get::<Option<bool>>(&row, 0)?, get::<Option<&str>>(&row, 1)?) {
                (Some(true), _) => return self.work.run(&plan::record_index(step)).await,
                // The server continues an index build whose client was killed.
                (Some(false), Some(phase)) => {
                    self.progress.remind(&format!("{step}: {phase}"));
                    sleep(POLL).await;
                    Ok(())
                }
                (Some(false), None) => self.watch(step, &drop, &state).await,
                (None, _) => self.watch(step, &create, &state).await,
            };
            match built {
                Err(error) if error.is_busy() => sleep(REPORT_INTERVAL).await,
                built => built?,
            }
        }
    }

    /// Runs a statement on an index, and reports the index's `state` meanwhile.
    async fn watch(&mut self, step: Step, sql: &str, state: &str) -> Result<()> {
        let mut running = std::pin::pin!(self.work.run(sql));
        loop {
            if let Ok(done) = timeout(REPORT_INTERVAL, &mut running).await {
                return done;
            }
            let row = self.guard.peek(self.guard.one(state)).await?;
            let phase = get::<Option<&str>>(&row, 1)?.unwrap_or("waiting for older transactions");
            self.progress.say(&format!("{step}: {phase}"));
        }
    }

    async fn rewrite(&mut self, step: Step) -> Result<()> {
        let (title, state) = (step.to_string(), plan::about_rewrite(statement!("rewrite_state"), step));
        let mut rows = BATCH_ROWS.0;
        loop {
            let batch =
                |wait_ms| plan::transaction(Locks::Nothing, wait_ms, &plan::rewrite(step, rows, wait_ms, false));
            let took = self.commit(&title, Locks::OwnWriters, batch).await?;
            failpoint("migration_batch");
            let row = self.work.one(&state).await?;
            if get(&row, 0)? {
                return Ok(());
            }
            self.progress.remind(&format!("{title}: {}%", get::<i32>(&row, 1)?));
            rows = if took < BATCH_TIME { rows + rows / 4 } else { rows - rows / 5 }.clamp(BATCH_ROWS.0, BATCH_ROWS.1);
            // Give the writers at least as much time as the batch took.
            sleep(took).await;
        }
    }
}
