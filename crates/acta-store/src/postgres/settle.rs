//! Settling.

use acta_core::interface::{Interruption, Outcome, SettleAnswer, Settlement, Wave};
use acta_core::model::FailureKind;
use acta_core::{Error, Label, Result, Span, Timestamp};
use tokio_postgres::Row;

use super::claimants::refusal;
use super::composite::{Composites, Fields};
use super::connection::Param;
use super::connection::capacity::Call;
use super::session::{params, statement};
use super::{PostgresStore, codec};

type Results = Vec<Result<SettleAnswer>>;

/// A wave as the arguments of `acta._settle_wave`. Settlements that are invalid in themselves are not sent.
pub(super) struct SettleParams<'w> {
    wave: &'w Wave,
    queue: String,
    settlements: Composites,
    randoms: Option<Vec<i64>>,
    now: Option<i64>,
    before_claim: bool,
}

impl<'w> SettleParams<'w> {
    pub(super) fn new(wave: &'w Wave, randoms: Option<Vec<i64>>, now: Option<i64>, before_claim: bool) -> Result<Self> {
        let mut settlements = Composites::default();
        for Settlement { id, claimant, outcome } in &wave.settlements {
            if outcome.check().is_ok() {
                let (number, detail, time) = encode(outcome);
                settlements.push(params![
                    id.row().map(u64::cast_signed) => INT8,
                    id.as_str() => TEXT,
                    claimant.fence.map(u64::cast_signed) => INT8,
                    claimant.robot.as_ref().map(Label::as_str) => TEXT,
                    number => INT2,
                    outcome.mark() => INT8,
                    detail => TEXT,
                    time => INT8,
                ])?;
            }
        }
        Ok(Self { wave, queue: wave.namespace.to_string(), settlements, randoms, now, before_claim })
    }

    pub(super) fn params(&self) -> Vec<Param<'_>> {
        params![
            self.queue => TEXT, self.settlements => UNKNOWN, self.randoms => INT8_ARRAY, self.now => INT8,
            self.before_claim => BOOL,
        ]
        .to_vec()
    }

    /// Decodes an array of `acta.settled`: the results, and how many random values were used.
    pub(super) fn results(&self, rows: &[Row]) -> Result<(Results, usize)> {
        let (mut answers, mut draws) = (Fields::of(rows)?.into_iter(), 0);
        let result = |Settlement { id, claimant, outcome }: &Settlement| {
            outcome.check()?;
            let mut answer = answers.next().ok_or_else(|| Error::not_found("job", id.as_str()))?;
            let (fault, state, run_at) = (answer.read::<Option<&str>>()?, answer.read()?, answer.read::<Option<_>>()?);
            let (fence, holder) = (answer.read()?, answer.read()?);
            draws += usize::from(answer.read::<bool>()?);
            match fault {
                Some(fault) => Err(refusal(fault, id, claimant, state, fence, holder)),
                None => Ok(SettleAnswer {
                    state: codec::state_of(state.unwrap_or(-1))?,
                    run_at: run_at.map(Timestamp::from_millis),
                }),
            }
        };
        let results = self.wave.settlements.iter().map(result).collect();
        Ok((results, draws))
    }
}

/// The outcome's number in `definitions.sql`, its text and its time.
fn encode(outcome: &Outcome) -> (i16, Option<String>, Option<i64>) {
    if let Some(interruption) = Interruption::of(outcome) {
        let exception = serde_json::to_string(&interruption.failure().exception()).ok();
        return (7, exception, interruption.until.map(Timestamp::as_millis));
    }
    match outcome {
        Outcome::Succeeded(output) => (0, output.as_ref().map(ToString::to_string), None),
        Outcome::Failed(failure) => {
            let number = if failure.kind == FailureKind::Business { 2 } else { 1 };
            let delay_ms = if failure.is_final { Some(-1) } else { failure.retry_after.map(Span::as_millis) };
            (number, serde_json::to_string(&failure.exception()).ok(), delay_ms)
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
    /// Whether the wave whose results are in these rows may have made a job claimable, or have changed when one is due.
    ///
    /// The ledger itself notifies the queues of dependents and parents, but that does not pass through a pooler.
    pub(super) fn must_wake_after(&self, rows: &[Row]) -> Result<bool> {
        let frees_jobs = rows.first().map(|row| codec::get::<Option<bool>>(row, row.len() - 2)).transpose()?;
        Ok(frees_jobs.flatten() == Some(true) || !self.db.prepares())
    }

    /// Settles a wave and, given a claim's parameters, also claims, in one round trip. Also returns the claim's rows.
    pub(super) async fn settle_wave(&self, wave: &Wave, claim: &[Param<'_>]) -> Result<(Results, Vec<Row>)> {
        let mut randoms = self.randoms().await;
        let settle = SettleParams::new(
            wave,
            randoms.peek(wave.settlements.len(), u64::cast_signed),
            self.given_now(),
            !claim.is_empty(),
        )?;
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
