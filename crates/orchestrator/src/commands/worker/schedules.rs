//! The schedules of a worker's jobdefs.

use std::collections::BTreeMap;

use acta::{Ledger, Schedule, Scheduler};
use acta_core::Error;
use anyhow::Result;
use tokio_util::sync::CancellationToken;

use super::wait_for_server;
use crate::exit::{CliError, Exit};
use crate::jobdef::Jobdef;
use crate::printer::Printer;

/// Those that add jobs to a queue which the worker serves.
pub(super) fn of(queues: &[(acta_core::Namespace, Vec<Jobdef>)]) -> Result<Vec<Schedule>> {
    let mut schedules = BTreeMap::new();
    for (queue, jobdefs) in queues {
        for jobdef in jobdefs.iter().filter(|jobdef| jobdef.home() == *queue) {
            schedules.extend(jobdef.schedule()?.map(|schedule| (schedule.name.clone(), schedule)));
        }
    }
    Ok(schedules.into_values().collect())
}

/// Fires the ticks that are due, so that `--once` finds their jobs. Returns the scheduler for later ticks.
pub(super) async fn fire(ledger: &Ledger, declared: Vec<Schedule>) -> Option<Scheduler> {
    if declared.is_empty() {
        return None;
    }
    let scheduler = declared.into_iter().fold(Scheduler::new(ledger), Scheduler::schedule);
    if let Err(error) = scheduler.tick().await {
        tracing::warn!(%error, "could not fire a schedule");
    }
    Some(scheduler)
}

/// Runs the scheduler for as long as the worker. What ends a scheduler early ends the worker too, which reports it.
pub(super) async fn beside<T>(scheduler: Option<Scheduler>, worker: impl Future<Output = T>) -> T {
    let Some(scheduler) = scheduler else { return worker.await };
    let ended = CancellationToken::new();
    let worker = async {
        let _ends_scheduler = ended.drop_guard_ref();
        worker.await
    };
    tokio::join!(worker, scheduler.run(ended.cancelled())).0
}

/// Leaves them to the server, unless it has one of that name from its own jobdefs. Fails if one would never fire.
pub(super) async fn store(ledger: &Ledger, schedules: Vec<Schedule>, printer: &Printer, waits: bool) -> Result<()> {
    for schedule in schedules {
        while let Err(error) = ledger.store_schedule(schedule.clone()).await {
            let is_conflict = matches!(error, Error::Conflict { .. });
            if is_conflict && may_be_there(ledger, &schedule).await {
                break;
            } else if is_conflict || error.is_forbidden() {
                let message = format!("the server would not fire the schedule {}: {error}", schedule.name);
                let hint = "give the server this jobdef too, let the token add to its queue, or remove `schedule`";
                return Err(CliError::new(Exit::Refused, message).hint(hint).into());
            }
            wait_for_server(printer, error, waits).await?;
        }
    }
    Ok(())
}

/// A token that may not list the schedules meets a conflict only if its queue has this one.
async fn may_be_there(ledger: &Ledger, schedule: &Schedule) -> bool {
    let is_same = |other: &Schedule| other.name == schedule.name && other.queue == schedule.queue;
    match ledger.schedules().await {
        Ok(all) => all.iter().any(|status| is_same(&status.schedule)),
        Err(_) => true,
    }
}
