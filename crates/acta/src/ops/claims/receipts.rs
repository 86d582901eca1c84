//! Claims that are safe to repeat under an idempotency key.

use acta_core::interface::receipt::{NOT_REPEATED, Receipt};
use acta_core::interface::{Claim, ClaimOptions, ClaimOutcome, Claimant, Outlook, RecordKind, SettleAnswer, Wave};
use acta_core::{Job, Label, Result, Span};

use crate::Ledger;
use crate::internal::sha256;
use crate::ops::{ClaimRequest, Claims, Renewal};
use crate::records::{Records, Stored};

const RECEIPTS: Records<Receipt> = Records::of(RecordKind::Receipt);
/// How much longer a receipt lasts once its claim is repeated.
const GRACE_MS: i64 = 60_000;

impl Ledger {
    /// Whether [`Ledger::outlooks`] can find a claim idle, which is much cheaper than making the claim.
    #[doc(hidden)]
    pub fn has_outlooks(&self) -> bool {
        self.store().is_parallel()
    }

    /// Tells for each of these claims whether it is worth making, and whether it is a [repeat](Claims::is_repeat).
    /// The caller must look again within the `horizon`.
    #[doc(hidden)]
    pub async fn outlooks(&self, claims: &[(Claims, &ClaimRequest)], horizon: Span) -> Result<Vec<Outlook>> {
        let of_store = |(claims, request): &(Claims, &ClaimRequest)| {
            let receipt = request.idempotency_key.as_ref().map(|key| claims.receipt_key(&request.robot, key));
            let mut options = ClaimOptions::new(receipt, false);
            options.horizon = Some(horizon);
            (request.on(&claims.0.namespace), options)
        };
        self.note_call(self.store().outlooks(claims.iter().map(of_store).collect()).await)
    }
}

impl Claims {
    pub(crate) fn receipt_key(&self, robot: &Label, key: &Label) -> String {
        sha256(serde_json::json!([self.0.namespace, robot, key]).to_string())[..32].to_owned()
    }

    /// Whether an earlier claim under the request's idempotency key has taken jobs.
    pub async fn is_repeat(&self, request: &ClaimRequest) -> Result<bool> {
        let Some(key) = &request.idempotency_key else { return Ok(false) };
        Ok(RECEIPTS.get(&self.0.ledger, &self.receipt_key(&request.robot, key)).await?.is_some())
    }

    pub(crate) async fn exchange_once(
        &self,
        wave: Option<Wave>,
        claim: &Claim,
        mut options: ClaimOptions,
        key: &str,
    ) -> Result<(Vec<Result<SettleAnswer>>, ClaimOutcome)> {
        let ledger = &self.0.ledger;
        options.denies_repeat = true;
        let exchange = |wave| ledger.store().exchange(wave, claim.clone(), options.clone());
        let (settled, mut answer) = exchange(wave).await?;
        while matches!(answer.outcome, ClaimOutcome::Nothing(_))
            && answer.outcome != NOT_REPEATED
            && let Some(receipt) = RECEIPTS.get(ledger, key).await?
        {
            let held = self.repeat(claim, receipt).await?;
            if !held.is_empty() {
                return Ok((settled, ClaimOutcome::Claimed(held)));
            }
            answer = exchange(None).await?.1;
        }
        Ok((settled, if answer.outcome == NOT_REPEATED { ClaimOutcome::Nothing(None) } else { answer.outcome }))
    }

    /// Repeats a claim. The receipt is extended before the leases are, because if the leases outlasted it, the next
    /// repeat would take further jobs.
    async fn repeat(&self, claim: &Claim, receipt: Stored<Receipt>) -> Result<Vec<Job>> {
        let (ledger, kept_until) = (&self.0.ledger, receipt.expires_at.plus_ms(GRACE_MS));
        if !RECEIPTS.keep_until(ledger, &receipt, kept_until).await? {
            return Ok(Vec::new());
        }
        let held = self.renew(claim, &receipt.value).await?;
        match held.iter().filter_map(|job| job.standing.lease_expires_at).max() {
            Some(end) if end <= kept_until => {}
            Some(end) => _ = RECEIPTS.keep_until(ledger, &receipt, end).await?,
            None => _ = RECEIPTS.remove(ledger, &receipt.key, receipt.version).await?,
        }
        Ok(held)
    }

    /// The jobs of a receipt that the robot still holds. Renews their leases, because the robot only starts work now.
    async fn renew(&self, claim: &Claim, receipt: &Receipt) -> Result<Vec<Job>> {
        let claimant = |fence| Claimant { fence: Some(fence), robot: Some(claim.robot.clone()) };
        let claims = receipt.iter().map(|(id, fence)| (id.clone(), claimant(*fence))).collect();
        let renewed = match self.heartbeat(Renewal::new(claims, claim.lease)).await {
            Err(error) if error.is_not_found() => Vec::new(),
            renewed => renewed?,
        };
        let ids: Vec<_> = receipt.iter().zip(renewed).filter_map(|((id, _), beat)| beat.ok().map(|_| id)).collect();
        let (mut jobs, mut held) = (self.0.ledger.jobs().by_ids(&ids, true).await?, Vec::new());
        for (id, fence) in receipt {
            let job = jobs.remove(id).map(|job| job.into_stored().job);
            held.extend(job.filter(|job| job.standing.fence == *fence && job.standing.state.is_held()));
        }
        Ok(held)
    }
}
