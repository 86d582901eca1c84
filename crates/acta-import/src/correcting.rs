//! Giving a job a new payload. If the job is an imported row, its key follows the columns that gave it.

use std::collections::HashMap;

use acta::Ledger;
use acta::ops::JobView;
use acta_core::interface::{Amendment, Life, LifeParts, Operated};
use acta_core::value::envelope::is_encrypted;
use acta_core::{Error, Identity, JobId, Json, Result, Timestamp};
use acta_store::health::Recurring;

use crate::matching::{KeyedJob, MovedKey, ROWS_PER_READ};
use crate::records::table::Tables;
use crate::{Import, Importer};

/// Adds the key that the amendment's payload gives the job, if both payloads can be read here.
pub(crate) async fn with_key(ledger: &Ledger, id: &JobId, amendment: Amendment) -> Result<Amendment> {
    let Some(payload) = amendment.payload().filter(|payload| !is_encrypted(payload) && amendment.key().is_none())
    else {
        return Ok(amendment);
    };
    let Some(mut job) = ledger.jobs().by_ids(&[id], true).await?.remove(id).map(|job| job.into_stored().job.identity)
    else {
        return Ok(amendment);
    };
    let Ok(plain) = ledger.encryption().decrypt(&job.payload) else { return Ok(amendment) };
    job.payload = plain;
    let key = Tables::of(ledger, [&job].into_iter()).await?.key_after(&job, payload)?;
    Ok(match (amendment, key.filter(|key| job.key.as_ref() != Some(key))) {
        (Amendment::Edit { payload, fence }, Some(key)) => Amendment::EditWithKey { payload, fence, key },
        (Amendment::Restart(mut restart), key) => {
            restart.key = key;
            Amendment::Restart(restart)
        }
        (amendment, _) => amendment,
    })
}

/// Whether a job's new key must be free, as it must unless the job's file has let keys repeat.
pub(crate) fn needs_free_key(job: &Identity) -> bool {
    job.dedup_key.is_some() || job.key.is_none()
}

impl Importer {
    /// Applies an amendment that has a payload.
    pub(crate) async fn correct(&self, id: &JobId, given: Amendment) -> Result<Result<Operated>> {
        let jobs = self.ledger.jobs();
        let amendment = match with_key(&self.ledger, id, given).await {
            Err(error) if error.is_invalid() => return Ok(Err(error)),
            amendment => amendment?,
        };
        let job = jobs.by_ids(&[id], true).await?.remove(id).filter(|job| job.namespace == self.namespace);
        let Some((job, payload)) = job.zip(amendment.payload().cloned()) else {
            return jobs.amend_one(&self.namespace, id, amendment).await;
        };
        if let Some(key) = amendment.key().filter(|_| needs_free_key(&job.job.identity))
            && let Some(why) = self.taken_keys(&[KeyedJob { id, key, payload: &payload }]).await?.remove(id)
        {
            return Ok(Err(Error::conflict(format!("the job was not corrected: {why}"))));
        }
        self.prepare_correction(&job.job.identity, &payload, amendment.key().is_some()).await?;
        let result = jobs.amend_one(&self.namespace, id, amendment).await?;
        self.finish_corrections(result.iter().map(|_| (id, &payload)).collect()).await;
        Ok(result)
    }

    /// The payload that each of these jobs had at a time.
    pub(crate) async fn payloads_at(&self, jobs: &[(&JobView, Timestamp)]) -> Result<Vec<Json>> {
        let ids = jobs.iter().map(|(job, _)| job.id().clone()).collect();
        let lives = self.ledger.store().lives(ids, LifeParts::History).await?;
        let payload_at = |(&(job, at), life): (&(&JobView, Timestamp), Option<Life>)| {
            let mut later = life.into_iter().flat_map(|life| life.history).filter(|(entry, _)| entry.at >= at);
            later.find_map(|(entry, _)| entry.previous_payload()).unwrap_or_else(|| job.payload().clone())
        };
        Ok(jobs.iter().zip(lives).map(payload_at).collect())
    }

    /// Takes back what an import has corrected in those of these jobs that are waiting. Returns how many they are.
    pub(crate) async fn revert(&self, import: &Import, ids: &[JobId]) -> Result<usize> {
        let mut count = 0;
        // From the end, because the head of a lane would hand the next job to a robot.
        for some in ids.rchunks(ROWS_PER_READ).filter(|_| import.replaced > 0) {
            let jobs = self.ledger.jobs().by_ids(&Vec::from_iter(some), true).await?;
            let tables = Tables::of(&self.ledger, jobs.values().map(|job| &job.job.identity)).await?;
            let waiting = some.iter().rev().filter_map(|id| jobs.get(id)).filter(|job| !job.state().is_final());
            let waiting: Vec<_> = waiting.map(|job| (job, import.sent_at)).collect();
            let revert = |((job, _), payload): (&(&JobView, _), Json)| {
                let key = tables.key_after(&job.job.identity, &payload).unwrap_or_default();
                (job.id().clone(), Amendment::Revert { payload, key })
            };
            let amendments = waiting.iter().zip(self.payloads_at(&waiting).await?).map(revert).collect();
            count += self.ledger.jobs().amend(&self.namespace, amendments).await?.iter().flatten().count();
        }
        Ok(count)
    }

    /// Records what later files need to know of a correction. That comes first, so that a crash cannot lose it.
    pub(crate) async fn prepare_correction(&self, job: &Identity, payload: &Json, moves_key: bool) -> Result<()> {
        if let Some(moved) = MovedKey::of(job).filter(|_| moves_key) {
            self.remember_move(&moved).await?;
        }
        if job.payload == *payload { Ok(()) } else { self.keep_corrected_print(job, payload).await }
    }

    /// Ends the conflicts that these new payloads resolve. The jobs have them by now, so a failure is only logged.
    pub(crate) async fn finish_corrections(&self, payloads: HashMap<&JobId, &Json>) {
        static UNRESOLVED: Recurring = Recurring::new("a conflict stays open, although its job was corrected");
        if !payloads.is_empty()
            && let Err(error) = self.resolve_conflicts(&payloads).await
        {
            UNRESOLVED.warn(&error);
        }
    }
}
