//! Giving a job a new payload. If the job is an imported row, its key follows the columns that gave it.

use acta::Ledger;
use acta_core::interface::{Amendment, Operated};
use acta_core::value::envelope::is_encrypted;
use acta_core::{Error, JobId, Result};

use crate::Importer;
use crate::matching::{KeyedJob, MovedKey};
use crate::records::table::Tables;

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

impl Importer {
    /// Applies an amendment that has a payload.
    pub(crate) async fn correct(&self, id: &JobId, given: Amendment) -> Result<Result<Operated>> {
        let jobs = self.ledger.jobs();
        let amendment = match with_key(&self.ledger, id, given).await {
            Err(error) if error.is_invalid() => return Ok(Err(error)),
            amendment => amendment?,
        };
        if let Some((key, payload)) = amendment.key().zip(amendment.payload())
            && let Some(job) = jobs.by_ids(&[id], true).await?.remove(id).filter(|job| job.namespace == self.namespace)
            && let Some(moved) = MovedKey::of(&job.job.identity)
        {
            if let Some(why) = self.taken_keys(&[KeyedJob { id, key, payload }]).await?.remove(id) {
                return Ok(Err(Error::conflict(format!("the job was not corrected: {why}"))));
            }
            self.remember_move(&moved).await?;
        }
        jobs.amend_one(&self.namespace, id, amendment).await
    }
}
