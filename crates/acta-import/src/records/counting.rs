//! An import's progress. Its record keeps the latest count, so that all processes share the work.

use acta::internal::Stored;
use acta::ops::JobView;
use acta_core::interface::JobQuery;
use acta_core::{Job, Result, State, Timestamp};
use acta_store::health::Recurring;

use super::{Import, ImportCounts, SKEW_MS};
use crate::ImportOps;

/// An import of up to this many jobs is counted whenever it is read.
const SMALL: u64 = 2_000;
/// A larger import's count is reused for one millisecond per this many jobs, which is about a minute for the largest.
const JOBS_PER_MS: u64 = 4;
/// The pace is that of the jobs which have finished within this time.
const RECENT_MS: i64 = 30 * 60_000;
const MINUTE_MS: i64 = 60_000;

#[derive(Default)]
struct Tally {
    counts: ImportCounts,
    found: u64,
    added_at: Option<Timestamp>,
    last_end: Option<Timestamp>,
    last_due: Option<Timestamp>,
    /// How many jobs have run recently, and when the first of them was claimed.
    recent: Option<(i64, Timestamp)>,
}

impl Tally {
    fn add(&mut self, job: &Job, now: Timestamp) {
        let (counts, state) = (&mut self.counts, &job.standing);
        let count = match state.state {
            State::Succeeded => &mut counts.succeeded,
            State::Failed if job.handled().is_some() => &mut counts.handled,
            State::Failed => &mut counts.failed,
            State::Cancelled => &mut counts.cancelled,
            _ => &mut counts.remaining,
        };
        *count += 1;
        self.found += 1;
        self.added_at = Some(job.identity.created_at);
        self.last_end = self.last_end.max(state.finished_at);
        self.last_due = self.last_due.max(state.run_at.filter(|_| !state.state.is_final()));
        if let Some(claimed_at) = state.claimed_at.filter(|_| state.finished_at > Some(now.plus_ms(-RECENT_MS))) {
            let (count, since) = self.recent.unwrap_or((0, claimed_at));
            self.recent = Some((count + 1, since.min(claimed_at)));
        }
    }

    fn expected_at(&self, now: Timestamp) -> Option<Timestamp> {
        let (done, since) = self.recent.filter(|_| self.counts.remaining > 0)?;
        let left_ms = now.since_ms(since).max(0).saturating_mul(self.counts.remaining.cast_signed()) / done;
        self.last_due.max(Some(now.plus_ms(left_ms)))
    }
}

impl Import {
    /// Whether counting again would cost more than it is worth.
    pub(super) fn is_fresh(&self, now: Timestamp) -> bool {
        let age_ms = now.since_ms(self.counted_at);
        match self.added {
            0 => self.finished_at.is_some() || age_ms.abs() < MINUTE_MS,
            1..=SMALL => false,
            jobs => age_ms.unsigned_abs() < jobs / JOBS_PER_MS,
        }
    }

    /// Whether a listing should count the import again. A finished import changes only by a restart, which gets less
    /// likely with time.
    pub(super) fn may_have_changed(&self, now: Timestamp, is_followed: bool) -> bool {
        let (ImportCounts { failed, handled, cancelled, .. }, age_ms) = (self.counts, now.since_ms(self.counted_at));
        let is_due = match self.finished_at {
            Some(end) => failed + handled + cancelled > 0 && age_ms > MINUTE_MS.max(now.since_ms(end) / 100),
            None => is_followed || age_ms > MINUTE_MS,
        };
        is_due && !self.is_fresh(now)
    }

    fn update(&mut self, tally: &Tally, now: Timestamp) {
        self.counted_at = now;
        if tally.found == 0 && self.finished_at.is_some() {
            return;
        }
        // The sender is still adding the jobs, or was interrupted before it could record them.
        (self.added, self.added_at) = (self.added.max(tally.found), self.added_at.or(tally.added_at));
        if self.added == 0 && now.since_ms(self.sent_at) < SKEW_MS {
            return;
        }
        let succeeded = tally.counts.succeeded.max(self.counts.succeeded);
        let pruned = (self.added - tally.found).saturating_sub(succeeded - tally.counts.succeeded);
        self.counts = ImportCounts { succeeded, pruned, ..tally.counts };
        self.expected_at = tally.expected_at(now);
        self.finished_at = (self.counts.remaining == 0).then(|| self.finished_at.max(tally.last_end).unwrap_or(now));
    }
}

impl ImportOps<'_> {
    pub(super) async fn recount(&self, Stored { value: before, version, .. }: Stored<Import>) -> Result<Import> {
        static UNSAVED: Recurring = Recurring::new("could not save the progress of an import");
        let (mut tally, now) = (Tally::default(), self.ledger.clock().now());
        let count = |job: JobView| {
            tally.add(&job.job, now);
            Ok(())
        };
        match self.ledger.jobs().for_each(JobQuery::new().import(before.id.as_str()).without_payloads(), count).await {
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
        let mut import = before.clone();
        import.update(&tally, now);
        let is_news = (import.counts, import.finished_at) != (before.counts, before.finished_at);
        if (is_news || import.added > SMALL || now.since_ms(before.counted_at) > MINUTE_MS)
            && let Err(error) = import.save(&self.ledger, Some(version)).await
        {
            UNSAVED.warn(&error);
        }
        Ok(import)
    }
}
