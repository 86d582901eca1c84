//! Heartbeats, and the starts, progress texts and steps of running jobs.

use std::sync::Arc;
use std::time::Duration;

use acta_core::interface::{Beat, Claimant, Heartbeats, JobUpdate, Report, Reported};
use acta_core::model::Period;
use acta_core::{Clock, Error, JobId, Label, Namespace, Result, Span, Timestamp};
use tokio_postgres::Row;

use super::PostgresStore;
use super::claimants::{Claimants, refusal};
use super::codec::get;
use super::composite::Composites;
use super::connection::Connections;
use super::connection::capacity::Call;
use super::session::{params, statement};
use crate::batcher::Batcher;

/// A heartbeat never waits for a row lock. It retries up to this many times, with a pause in between.
const BUSY_TRIES: usize = 400;
const BUSY_PAUSE: Duration = Duration::from_millis(5);

/// A report, and when the function of its step ran.
type TimedReport = Arc<(Report, Option<Period>)>;

/// Saves reports. Those for one job go in order, and those for different jobs of a queue share a commit.
#[derive(Debug)]
pub(super) struct Reporter {
    db: Arc<Connections>,
    clock: Option<Arc<dyn Clock>>,
    of_jobs: Arc<Batcher<JobId, TimedReport, Reported>>,
    /// An answer of `None` means that one of the jobs is locked. Nothing was saved, and each report must go alone.
    of_queues: Arc<Batcher<Namespace, TimedReport, Option<Reported>>>,
}

fn refused(row: &Row, id: &JobId, claimant: &Claimant) -> Result<Error> {
    Ok(refusal(get(row, 0)?, id, claimant, get(row, 1)?, get(row, 2)?, get(row, 3)?))
}

impl PostgresStore {
    pub(super) async fn beat(&self, beats: &Heartbeats) -> Result<Vec<Result<Beat>>> {
        let worker = beats
            .worker
            .as_ref()
            .map(super::stats::encode_worker)
            .transpose()
            .map_err(|error| self.db.unreadable("a worker", error))?;
        if let Some(worker) = worker.as_deref().filter(|_| beats.beats.is_empty())
            && self.is_registered_with_others(&beats.namespace, worker).await?
        {
            return Ok(Vec::new());
        }
        let sql = if worker.is_some() { statement!("heartbeat_of") } else { statement!("heartbeat") };
        let (lease, now) = (beats.lease.map(Span::as_millis), self.given_now());
        let mut results = vec![None; beats.beats.len()];
        for _ in 0..BUSY_TRIES {
            let open: Vec<_> = beats.beats.iter().zip(&mut results).filter(|(_, result)| result.is_none()).collect();
            let claimants = Claimants::new(&beats.namespace, open.iter().map(|((id, claimant), _)| (id, claimant)));
            let params = claimants.params(params![lease => INT8, now => INT8, worker => TEXT]);
            let rows = self.db.all_as(Call::Heartbeat, None, sql, &params).await?;
            for (row, ((id, claimant), result)) in rows.iter().zip(open) {
                *result = match get(row, 0)? {
                    Some("busy") => None,
                    Some(_) => Some(Err(refused(row, id, claimant)?)),
                    None => Some(Ok(Beat {
                        lease_expires_at: Timestamp::from_millis(get(row, 4)?),
                        cancel_requested: get(row, 5)?,
                    })),
                };
            }
            if results.iter().all(Option::is_some) {
                return Ok(results.into_iter().flatten().collect());
            }
            tokio::time::sleep(BUSY_PAUSE).await;
        }
        Err(super::errors::unavailable(self.db.place(), "another transaction keeps a job's row locked".into()))
    }

    /// Registers or removes a worker in a statement that concurrent calls share. Returns false if the call needs a
    /// statement of its own.
    async fn is_registered_with_others(&self, queue: &Namespace, worker: &str) -> Result<bool> {
        let path = queue.to_string();
        let item = serde_json::json!([path, worker]).to_string();
        match self.look_up_one(Call::Heartbeat, statement!("presences"), "", item).await {
            // The queue of one of the calls was deleted meanwhile, or its row is locked.
            Err(error) if error.is_not_found() || error.is_busy() => Ok(false),
            row => Ok(get::<Option<&str>>(&row?, 0)?.ok_or_else(|| Error::not_found("queue", &path))? == path),
        }
    }

    pub(super) async fn report_on(&self, report: Report, ran: Option<Period>) -> Result<Reported> {
        if let Err(error) = report.news.check() {
            return self.refuse(&report.namespace, error).await;
        }
        let reporter = Arc::clone(&self.reporter);
        let save = move |reports| Arc::clone(&reporter).save_in_order(reports);
        self.reporter.of_jobs.submit(report.id.clone(), Arc::new((report, ran)), 0, save).await
    }
}

fn text_of(report: &Report) -> Option<&str> {
    match &report.news {
        JobUpdate::Started => None,
        JobUpdate::Progress(text) => Some(text),
        JobUpdate::Step { value, .. } => Some(value.as_str()),
    }
}

impl Reporter {
    pub(super) fn new(db: Arc<Connections>, clock: Option<Arc<dyn Clock>>) -> Self {
        Self { db, clock, of_jobs: Arc::default(), of_queues: Arc::default() }
    }

    async fn save_in_order(self: Arc<Self>, reports: Vec<TimedReport>) -> Vec<Result<Reported>> {
        let mut results = Vec::with_capacity(reports.len());
        for report in reports {
            results.push(self.save(report).await);
        }
        results
    }

    async fn save(self: &Arc<Self>, report: TimedReport) -> Result<Reported> {
        let (reporter, queue, bytes) =
            (Arc::clone(self), report.0.namespace.clone(), text_of(&report.0).map_or(0, str::len));
        let send = move |reports| Arc::clone(&reporter).send_joined(reports);
        match self.of_queues.submit(queue, Arc::clone(&report), bytes, send).await? {
            Some(answer) => Ok(answer),
            None => Box::pin(self.send(Call::Result, &[report])).await?.remove(0),
        }
    }

    async fn send_joined(self: Arc<Self>, reports: Vec<TimedReport>) -> Vec<Result<Option<Reported>>> {
        match self.send(Call::JoinedResult, &reports).await {
            Ok(answers) => answers.into_iter().map(|answer| answer.map(Some)).collect(),
            Err(error) if error.is_busy() => vec![Ok(None); reports.len()],
            Err(error) => vec![Err(error); reports.len()],
        }
    }

    /// The reports are for different jobs of one queue.
    async fn send(&self, call: Call, reports: &[TimedReport]) -> Result<Vec<Result<Reported>>> {
        let mut encoded = Composites::default();
        for (report @ Report { id, claimant, news, .. }, ran) in reports.iter().map(Arc::as_ref) {
            encoded.push(params![
                id.row().map(u64::cast_signed) => INT8,
                id.as_str() => TEXT,
                claimant.fence.map(u64::cast_signed) => INT8,
                claimant.robot.as_ref().map(Label::as_str) => TEXT,
                if let JobUpdate::Step { name, .. } = news { Some(name) } else { None } => TEXT,
                text_of(report).map(|text| text.replace('\0', "\u{fffd}")) => TEXT,
                ran.map(|(start, _)| start.as_millis()) => INT8,
                ran.map(|(_, end)| end.as_millis()) => INT8,
            ])?;
        }
        let (queue, mut results) = (reports[0].0.namespace.to_string(), vec![Ok(Reported::default()); reports.len()]);
        let now = self.clock.as_ref().map(|clock| clock.now().as_millis());
        let params = params![queue => TEXT, encoded => UNKNOWN, now => INT8];
        for row in self.db.all_as(call, None, statement!("report"), params).await? {
            let index = usize::try_from(get::<i64>(&row, 4)? - 1).unwrap_or_default();
            let (Report { id, claimant, .. }, _) = &*reports[index];
            results[index] = match get::<Option<&str>>(&row, 0)? {
                Some(_) => Err(refused(&row, id, claimant)?),
                None => Ok(Reported { cancel_requested: true }),
            };
        }
        Ok(results)
    }
}
