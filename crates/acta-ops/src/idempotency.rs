//! Requests that are safe to repeat under an idempotency key.

use acta::Ledger;
use acta_core::store::receipt::{self, Receipt};
use acta_core::store::{
    Claim, ClaimOutcome, Claimant, Deliver, Delivered, Deliveries, Enqueue, Heartbeats, Record, SettleAnswer, Wave,
};
use acta_core::{Error, Job, Label, Result, Store, Timestamp, rules};

use crate::items::Added;

const KIND: &str = "request";
/// How long another body under the same key is refused. Repeats are recognised as long as deduplication keys last.
const CHECKED_MS: i64 = 3_600_000;

/// Adds jobs once, however often the request with this idempotency key and body digest is repeated.
///
/// `unique_keys` has the key under which each job is deduplicated, if any.
pub async fn add_once(
    ledger: &Ledger,
    Enqueue { namespace, jobs }: Enqueue,
    unique_keys: &[Option<Label>],
    key: &str,
    digest: &str,
) -> Result<Vec<Added>> {
    let store = ledger.store();
    let record = Record::new(KIND, &crate::sha256(format!("{namespace} {key}")), &digest)?;
    let is_first = store.swap_record(None, record.clone().expiring(ledger.clock().now().plus_ms(CHECKED_MS))).await?;
    if !is_first
        && store.records(KIND.into(), Some(record.key.clone())).await?.iter().any(|first| first.value != record.value)
    {
        return Err(Error::conflict("this Idempotency-Key was used for a different request; use a new key"));
    }
    let unique: Vec<_> =
        jobs.iter().zip(unique_keys).map(|(job, key)| Some((key.as_ref()?, rules::digest(&job.payload)))).collect();
    let request = crate::sha256(format!("{key} {digest}"));
    let keys = (0..jobs.len()).map(|index| Label::trusted(format!("request:{}:{index}", &request[..32])));
    let deliveries = Deliveries::Arrive(keys.zip(jobs).collect());
    let delivered = store.deliver(Deliver { namespace: namespace.clone(), deliveries }).await;
    if delivered.as_ref().is_err_and(|error| error.is_invalid() || (is_first && !error.is_outcome_unknown())) {
        // Nothing was added, so a corrected request may use the key. If this fails too, the first error says why.
        let _ = store.swap_record(Some(record.value.clone()), record.expiring(Timestamp::MIN)).await;
    }
    let mut items: Vec<Added> = delivered?.into_iter().map(added).collect::<Result<_>>()?;
    let existing = items.iter_mut().zip(unique).filter(|(item, _)| !item.created);
    let (keys, existing): (Vec<_>, Vec<_>) =
        existing.filter_map(|(item, unique)| unique.map(|(key, digest)| (key.clone(), (item, digest)))).unzip();
    if !keys.is_empty() {
        for (owner, (item, digest)) in store.key_records(namespace, keys).await?.into_iter().zip(existing) {
            item.payload_differs = owner.is_some_and(|owner| owner.id == item.id && owner.digest != digest);
        }
    }
    Ok(items)
}

fn added(delivered: Delivered) -> Result<Added> {
    match delivered {
        Delivered::Now { id, created, state } => Ok(Added { id, created, state: Some(state), payload_differs: false }),
        Delivered::Before(id) => Ok(Added { id, created: false, state: None, payload_differs: false }),
        Delivered::Closed => Err(Error::conflict("this Idempotency-Key is closed; use a new key")),
    }
}

fn receipt_key(claim: &Claim, key: &Label) -> String {
    crate::sha256(serde_json::json!([claim.namespace, claim.robot, key]).to_string())[..32].to_owned()
}

/// The record of an earlier claim under this key, if that took jobs.
pub async fn find_receipt(store: &dyn Store, claim: &Claim, key: &Label) -> Result<Option<Record>> {
    Ok(store.records(receipt::KIND.into(), Some(receipt_key(claim, key))).await?.pop())
}

/// Settles and claims. While the robot holds jobs from an earlier claim under this key, it gets those again instead.
pub async fn exchange_once(
    store: &dyn Store,
    wave: Wave,
    claim: &Claim,
    key: &Label,
) -> Result<(Vec<Result<SettleAnswer>>, ClaimOutcome)> {
    let (settled, mut answer) = store.exchange_once(wave, claim.clone(), receipt_key(claim, key)).await?;
    while matches!(answer.outcome, ClaimOutcome::Nothing(_))
        && let Some(record) = find_receipt(store, claim, key).await?
    {
        let held = renew(store, claim, record.decode()?).await?;
        let end = held.iter().filter_map(|job| job.standing.lease_expires_at).max();
        store.swap_record(Some(record.value.clone()), record.expiring(end.unwrap_or(Timestamp::MIN))).await?;
        if !held.is_empty() {
            return Ok((settled, ClaimOutcome::Claimed(held)));
        }
        let nothing = Wave { namespace: claim.namespace.clone(), settlements: Vec::new() };
        answer = store.exchange_once(nothing, claim.clone(), receipt_key(claim, key)).await?.1;
    }
    Ok((settled, answer.outcome))
}

/// The jobs of a receipt that the robot still holds. Their leases start again, since its work only starts now.
async fn renew(store: &dyn Store, claim: &Claim, receipt: Receipt) -> Result<Vec<Job>> {
    let claimant = |fence| Claimant { fence: Some(fence), robot: Some(claim.robot.clone()) };
    let beats = receipt.iter().map(|(id, fence)| (id.clone(), claimant(*fence))).collect();
    let renewal = Heartbeats { namespace: claim.namespace.clone(), beats, lease: claim.lease, worker: None };
    let renewed = match store.heartbeat(renewal).await {
        Err(error) if error.is_not_found() => Vec::new(),
        renewed => renewed?,
    };
    let mut held = Vec::new();
    for ((id, fence), _) in receipt.into_iter().zip(renewed).filter(|(_, beat)| beat.is_ok()) {
        let job = store.job(id).await?.job;
        held.extend((job.standing.fence == fence && job.standing.state.is_held()).then_some(job));
    }
    Ok(held)
}
