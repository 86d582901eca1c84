//! The parameters of heartbeats, and the errors for refused claimants.

use acta_core::interface::Claimant;
use acta_core::rules::Refusal;
use acta_core::{Error, JobId, Label, Namespace};

use super::codec;
use super::connection::Param;
use super::session::params;

pub(super) struct Claimants<'c> {
    queue: String,
    rows: Vec<Option<i64>>,
    ids: Vec<&'c str>,
    fences: Vec<Option<i64>>,
    robots: Vec<Option<&'c str>>,
}

impl<'c> Claimants<'c> {
    pub(super) fn new(namespace: &Namespace, claims: impl Iterator<Item = (&'c JobId, &'c Claimant)>) -> Self {
        let (rows, ids, fences, robots) = claims
            .map(|(id, claimant)| {
                (
                    id.row().map(u64::cast_signed),
                    id.as_str(),
                    claimant.fence.map(u64::cast_signed),
                    claimant.robot.as_ref().map(Label::as_str),
                )
            })
            .collect();
        Self { queue: namespace.to_string(), rows, ids, fences, robots }
    }

    /// The first five parameters, followed by `rest`.
    pub(super) fn params<'p>(&'p self, rest: &[Param<'p>]) -> Vec<Param<'p>> {
        let first: &[Param<'p>] = params![
            self.queue => TEXT, self.rows => INT8_ARRAY, self.ids => TEXT_ARRAY, self.fences => INT8_ARRAY,
            self.robots => TEXT_ARRAY,
        ];
        [first, rest].concat()
    }
}

/// The error for a `fault` of the SQL functions.
pub(super) fn refusal(
    fault: &str,
    id: &JobId,
    claimant: &Claimant,
    state: Option<i16>,
    fence: Option<i64>,
    holder: Option<&str>,
) -> Error {
    let refusal = match fault {
        "missing" => return Error::not_found("job", id.as_str()),
        "notes" => return Error::invalid("number of steps for waits", "30001", "is more than the 30000 allowed"),
        "steps" => return Error::invalid("number of steps", "10001", "is more than the 10000 allowed"),
        "nothing" => Refusal::NamesNothing,
        "never" => Refusal::NeverClaimed,
        "other" => Refusal::OtherOutcome,
        _ => Refusal::LeaseLost,
    };
    match codec::state_of(state.unwrap_or(-1)) {
        Ok(state) => refusal.error(
            id,
            state,
            fence.unwrap_or_default().cast_unsigned(),
            holder.map(Label::trusted).as_ref(),
            claimant,
        ),
        Err(error) => error,
    }
}
