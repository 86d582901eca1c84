//! Giving a job a new payload. If the job is an imported row, its key follows the columns that gave it.

use acta_core::interface::{Amendment, Operated};
use acta_core::value::envelope::is_encrypted;
use acta_core::{Error, JobId, Namespace, Result};

use crate::ops::Jobs;
use crate::ops::imports::table::Tables;
use crate::ops::replacing::{KeyedJob, MovedKey};

impl Jobs {
    /// Adds the key that the amendment's payload gives the job, if both payloads can be read here.
    pub(super) async fn with_key(&self, id: &JobId, amendment: Amendment) -> Result<Amendment> {
        let Some(payload) = amendment.payload().filter(|payload| !is_encrypted(payload) && amendment.key().is_none())
        else {
            return Ok(amendment);
        };
        let Some(mut job) = self.by_ids(&[id], true).await?.remove(id).map(|job| job.into_stored().job.identity) else {
            return Ok(amendment);
        };
        let Ok(plain) = self.ledger.encryption().decrypt(&job.payload) else { return Ok(amendment) };
        job.payload = plain;
        let key = Tables::of(&self.ledger, [&job].into_iter()).await?.key_after(&job, payload)?;
        Ok(match (amendment, key.filter(|key| job.key.as_ref() != Some(key))) {
            (Amendment::Edit { payload, fence }, Some(key)) => Amendment::EditWithKey { payload, fence, key },
            (Amendment::Restart(mut restart), key) => {
                restart.key = key;
                Amendment::Restart(restart)
            }
            (amendment, _) => amendment,
        })
    }

    /// Applies an amendment that has a payload.
    pub(super) async fn correct_one(
        &self,
        queue: &Namespace,
        id: &JobId,
        given: Amendment,
    ) -> Result<Result<Operated>> {
        let amendment = match self.with_key(id, given).await {
            Err(error) if error.is_invalid() => return Ok(Err(error)),
            amendment => amendment?,
        };
        if let Some((key, payload)) = amendment.key().zip(amendment.payload())
            && let Some(job) = self.by_ids(&[id], true).await?.remove(id).filter(|job| job.namespace == *queue)
            && let Some(moved) = MovedKey::of(&job.job.identity)
        {
            let queue = self.ledger.queue_at(queue);
            if let Some(why) = queue.taken_keys(&[KeyedJob { id, key, payload }]).await?.remove(id) {
                return Ok(Err(Error::conflict(format!("the job was not corrected: {why}"))));
            }
            queue.remember_move(&moved).await?;
        }
        let result = self.amend_in_parts(queue, vec![(id.clone(), amendment)]).await?.pop();
        Ok(result.unwrap_or_else(|| Err(Error::not_found("job", id.as_str()))))
    }
}
