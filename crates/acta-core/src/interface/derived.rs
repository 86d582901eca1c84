//! Calls of a [`Store`] that are built from its other calls, for a store that has no faster way.

use super::scan::Sifted;
use super::{Claim, ClaimOptions, JobQuery, Outlook, QueueFilter, Store, receipt};
use crate::value::{Error, Namespace, Result};

/// [`Store::outlooks`], for a store in which a claim costs no more than a look. It finds no claim idle.
pub async fn outlooks(store: &impl Store, claims: Vec<(Claim, ClaimOptions)>) -> Result<Vec<Outlook>> {
    let mut outlooks = Vec::with_capacity(claims.len());
    for (_, ClaimOptions { receipt: key, .. }) in claims {
        let has_receipt = key.is_some() && !store.records(receipt::KIND.into(), key).await?.is_empty();
        outlooks.push(Outlook { has_receipt, ..Outlook::default() });
    }
    Ok(outlooks)
}

/// [`Store::sift`], which passes over no job.
pub async fn sift(store: &impl Store, query: JobQuery) -> Result<Sifted> {
    let size = query.page_size();
    store.search(query.limit(size)).await.map(Sifted::from)
}

/// [`Store::existing`].
pub async fn existing(store: &impl Store, queues: Vec<Namespace>) -> Result<Vec<bool>> {
    let mut existing = Vec::with_capacity(queues.len());
    for queue in queues {
        existing.push(match store.queues(QueueFilter { namespace: Some(queue), activity: None }).await {
            Err(Error::CaseDiffers { .. } | Error::Forbidden { .. }) => false,
            found => !found?.queues.is_empty(),
        });
    }
    Ok(existing)
}

/// Reads for each item in turn. One that does not exist has `None`.
pub async fn each<I, T, F: Future<Output = Result<T>>>(items: Vec<I>, read: impl Fn(I) -> F) -> Result<Vec<Option<T>>> {
    let mut answers = Vec::with_capacity(items.len());
    for item in items {
        answers.push(crate::value::if_found(read(item).await.map(Some))?);
    }
    Ok(answers)
}

/// The refusal of [`Store::transactions`] by a store whose database does not number them.
pub fn unknown_transaction() -> Error {
    Error::invalid("transaction", "", "is not one of this ledger's database")
}
