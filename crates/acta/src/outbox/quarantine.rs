//! Operator actions on quarantined rows.

use acta_core::Result;
use acta_core::relay::{DiscardAudit, Quarantined, Requeue, Source, new_message};
use acta_store::random::system_random;

use super::closing::{Closed, Closing};
use crate::ledger::Ledger;

/// The result of requeueing or discarding quarantined rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Released {
    /// Number of rows requeued or discarded.
    pub done: u64,
    /// Number of rows deleted because they had already been delivered.
    pub arrived: u64,
}

/// Requeues quarantined rows ahead of later undelivered rows. Each row's old delivery is closed and the row gets a new
/// message id, so that a relay cannot deliver a stale copy read before the row was corrected.
pub async fn requeue(ledger: &Ledger, source: &dyn Source, rows: &[Quarantined]) -> Result<Released> {
    let Closed { closed, arrived } = close(ledger, source, rows).await?;
    let (mut random, now) = (system_random()?, ledger.clock().now());
    let requeue = |row: &Quarantined| Requeue {
        id: row.row.id,
        message: row.row.message.clone(),
        anew: new_message(now, &mut random),
    };
    let anew: Vec<Requeue> = closed.into_iter().map(requeue).collect();
    Ok(Released { arrived: source.discard(&ids(&arrived)).await?, done: source.requeue(&anew).await? })
}

/// Discards quarantined rows and archives them with `why`. Their deliveries are closed first, so that a relay cannot
/// deliver a stale copy.
pub async fn discard(
    ledger: &Ledger,
    source: &dyn Source,
    rows: &[Quarantined],
    why: &DiscardAudit,
) -> Result<Released> {
    let Closed { closed, arrived } = close(ledger, source, rows).await?;
    let closed = ids(&closed);
    source.keep(&closed, why).await?;
    Ok(Released { arrived: source.discard(&ids(&arrived)).await?, done: source.discard(&closed).await? })
}

fn ids(rows: &[&Quarantined]) -> Vec<i64> {
    rows.iter().map(|row| row.row.id).collect()
}

/// Closes the deliveries of the rows.
async fn close<'r>(ledger: &Ledger, source: &dyn Source, rows: &'r [Quarantined]) -> Result<Closed<&'r Quarantined>> {
    let id = source.id().await?;
    let (closings, invalid) = Closing::of(&id, rows.iter().collect(), |row| &row.row);
    let mut all = Closed { closed: invalid, arrived: Vec::new() };
    for closing in closings {
        let Closed { closed, arrived } = closing.close(&**ledger.store()).await?;
        all.closed.extend(closed);
        all.arrived.extend(arrived);
    }
    Ok(all)
}
