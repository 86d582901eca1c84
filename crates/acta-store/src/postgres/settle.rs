//! Settling.

use acta_core::job::FailureKind;
use acta_core::store::{Outcome, SettleAnswer, Settlement, Wave};
use acta_core::{Result, Span, Timestamp};
use tokio_postgres::Row;

use super::capacity::Call;
use super::claimants::{Claimants, refusal};
use super::codec::get;
use super::connection::Param;
use super::session::{params, statement};
use super::{PostgresStore, codec};

type Results = Vec<Result<SettleAnswer>>;

/// A wave as the parameters of `acta._settle`. Settlements that are invalid in themselves are not sent.
pub(super) struct SettleParams<'w> {
    wave: &'w Wave,
    claimants: Claimants<'w>,
    outcomes: Vec<i16>,
    digests: Vec<i64>,
    texts: Vec<Option<String>>,
    times: Vec<Option<i64>>,
    randoms: Option<Vec<i64>>,
    now: Option<i64>,
    before_claim: bool,
}

impl<'w> SettleParams<'w> {
    pub(super) fn new(wave: &'w Wave, randoms: Option<Vec<i64>>, now: Option<i64>, before_claim: bool) -> Self {
        let valid = || wave.settlements.iter().filter(|settlement| settlement.outcome.check().is_ok());
        let claimants =
            Claimants::new(&wave.namespace, valid().map(|settlement| (&settlement.id, &settlement.claimant)));
        let (outcomes, texts, times) = valid().map(|settlement| encode(&settlement.outcome)).collect();
        let digests = valid().map(|settlement| settlement.outcome.mark()).collect();
        Self { wave, claimants, outcomes, digests, texts, times, randoms, now, before_claim }
    }

    pub(super) fn params(&self) -> Vec<Param<'_>> {
        self.claimants.params(params![
            self.outcomes => INT2_ARRAY, self.digests => INT8_ARRAY, self.texts => TEXT_ARRAY, self.times => INT8_ARRAY,
            self.randoms => INT8_ARRAY, self.now => INT8, self.before_claim => BOOL,
        ])
    }

    /// Decodes the results, and how many random values were used, from the last six columns of the first row.
    pub(super) fn results(&self, rows: &[Row]) -> Result<(Results, usize)> {
        fn array<'r, T: tokio_postgres::types::FromSql<'r>>(row: &'r Row, index: usize) -> Result<Vec<Option<T>>> {
            Ok(get::<Option<_>>(row, row.len() - 6 + index)?.unwrap_or_default())
        }
        // Both queries aggregate, so there is always a row.
        let row = &rows[0];
        let (faults, states, run_ats, fences, holders) =
            (array(row, 0)?, array(row, 1)?, array(row, 2)?, array(row, 3)?, array(row, 4)?);
        let mut sent = 0..;
        let result = |Settlement { id, claimant, outcome }: &Settlement| {
            outcome.check()?;
            let index = sent.next().unwrap_or_default();
            match faults[index] {
                Some(error) => Err(refusal(error, id, claimant, states[index], fences[index], holders[index])),
                None => Ok(SettleAnswer {
                    state: codec::state_of(states[index].unwrap_or(-1))?,
                    run_at: run_ats[index].map(Timestamp::from_millis),
                }),
            }
        };
        Ok((
            self.wave.settlements.iter().map(result).collect(),
            usize::try_from(get::<i64>(row, row.len() - 1)?).unwrap_or_default(),
        ))
    }
}

/// The outcome's number in `definitions.sql`, its text and its time.
fn encode(outcome: &Outcome) -> (i16, Option<String>, Option<i64>) {
    match outcome {
        Outcome::Succeeded(output) => (0, output.as_ref().map(ToString::to_string), None),
        Outcome::Failed(failure) => {
            let number = if failure.kind == FailureKind::Business { 2 } else { 1 };
            (number, serde_json::to_string(&failure.exception()).ok(), failure.retry_after.map(Span::as_millis))
        }
        Outcome::Wait { until, signal } => {
            (3, signal.as_ref().map(ToString::to_string), until.map(Timestamp::as_millis))
        }
        Outcome::Snooze(until) => (4, None, Some(until.as_millis())),
        Outcome::Release => (5, None, None),
        Outcome::Cancelled => (6, None, None),
    }
}

impl PostgresStore {
    /// Settles a wave and, given a claim's parameters, also claims, in one round trip. Also returns the claim's rows.
    pub(super) async fn settle_wave(&self, wave: &Wave, claim: &[Param<'_>]) -> Result<(Results, Vec<Row>)> {
        let mut randoms = self.randoms().await;
        let settle = SettleParams::new(
            wave,
            randoms.peek(wave.settlements.len(), u64::cast_signed),
            self.given_now(),
            !claim.is_empty(),
        );
        let (call, sql) = if claim.is_empty() {
            (Call::Result, statement!("settle"))
        } else {
            (Call::Exchange, statement!("exchange"))
        };
        let rows =
            self.db.all_as(call, Some(wave.namespace.family()), sql, &[&settle.params(), claim].concat()).await?;
        let (results, used) = settle.results(&rows)?;
        randoms.take(used);
        Ok((results, rows))
    }
}
