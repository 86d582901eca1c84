//! Claiming, in as many transactions as it takes to get past held-back and expired jobs.

use std::sync::Arc;

use acta_core::interface::{Claim, ClaimAnswer, ClaimOptions, SettleAnswer, Wave, receipt};
use acta_core::{Result, Rules};

use super::rows::SqlRows;
use super::session::Session;
use super::{SqliteStore, records};

pub(super) type Exchanged = (Vec<Result<SettleAnswer>>, ClaimAnswer);

impl SqliteStore {
    /// Settles and claims. A claim that was cut short is repeated only without a wave.
    pub(super) async fn exchange_jobs(
        &self,
        wave: Option<Wave>,
        claim: Claim,
        options: ClaimOptions,
    ) -> Result<Exchanged> {
        let repeats = wave.is_none();
        let wave = wave.unwrap_or_else(|| claim.empty_wave());
        receipt::check_same_queue(&wave, &claim)?;
        let request = Arc::new((wave, claim, options));
        loop {
            let request = Arc::clone(&request);
            let (done, is_cut_short) =
                self.write(move |session| round(session, &request.0, &request.1, &request.2)).await?;
            if !(repeats && is_cut_short) {
                return Ok(done);
            }
        }
    }
}

/// One transaction. Also returns whether the claim was cut short.
pub(super) fn round(
    session: &mut Session<'_>,
    wave: &Wave,
    claim: &Claim,
    options: &ClaimOptions,
) -> Result<(Exchanged, bool)> {
    let (now, key) = (session.environment.clock.now(), options.receipt.as_deref());
    let is_repeat = key.is_some() && !records::list(session.db, receipt::KIND, key, now)?.is_empty();
    let exchange = |rules: &mut Rules<'_, SqlRows<'_, '_>>| {
        let exchanged = if is_repeat {
            (rules.settle(&wave.settlements)?, receipt::REPEATED)
        } else {
            rules.with_options(options).exchange(&wave.settlements, claim)?
        };
        Ok((exchanged, rules.is_cut_short()))
    };
    let mut sharers = Vec::new();
    let unshared = session.rules(&claim.namespace, |rules| {
        sharers = rules.sharers()?;
        (is_repeat || sharers.is_empty()).then(|| exchange(rules)).transpose()
    })?;
    let done = if let Some(None) = unshared {
        for sharer in &sharers {
            session.rules(sharer, |rules| rules.with_options(options).recover_leases())?;
        }
        session.rules(&claim.namespace, exchange)?
    } else {
        unshared.flatten()
    };
    let Some(((settled, answer), is_cut_short)) = done else {
        return Ok(((wave.no_such_queue(), ClaimAnswer::no_such_queue(claim)), false));
    };
    if let Some(record) = key.map(|key| receipt::of(key, &answer)).transpose()?.flatten() {
        records::swap(session.db, None, &record, now)?;
    }
    Ok(((settled, answer), is_cut_short))
}
