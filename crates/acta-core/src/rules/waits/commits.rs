//! Whether the application's transactions have kept the steps that a run has saved in them.

use std::collections::HashSet;

use serde::Deserialize;

use super::question::name;
use super::{Lookup, Resolver, WaitAnswer};
use crate::interface::{Store, TransactionStatus};
use crate::model::steps::CallId;
use crate::value::{Error, Result};

/// A step that a run has saved in a transaction of the application.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TentativeStep {
    /// The id of the call.
    #[serde(deserialize_with = "name")]
    #[cfg_attr(feature = "openapi", schema(value_type = crate::value::Label))]
    pub step: String,
    /// What `acta._step_transaction` has returned for it, or null if it is known to be rolled back.
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>, max_length = 39))]
    pub transaction: Option<StepTransaction>,
}

/// The PostgreSQL ids of a transaction, and of the savepoint in it that has saved a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct StepTransaction {
    whole: i64,
    savepoint: i64,
}

impl TryFrom<String> for StepTransaction {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        let id = |digits: &str| digits.parse().ok().filter(|id| *id > 0 && digits.len() < 20);
        let ids = text.split_once(':').and_then(|(whole, savepoint)| id(whole).zip(id(savepoint)));
        let invalid = || Error::invalid("transaction", &text, "is not a result of acta._step_transaction");
        ids.map(|(whole, savepoint)| Self { whole, savepoint }).ok_or_else(invalid)
    }
}

impl TentativeStep {
    fn whole(&self) -> Option<i64> {
        self.transaction.map(|transaction| transaction.whole)
    }
}

impl Resolver<'_> {
    pub(super) fn committed(&self, steps: &[String], last: Option<&String>) -> WaitAnswer {
        let missing: Vec<_> = steps.iter().filter(|step| self.value(step).is_none()).collect();
        let message = |step: &&String| {
            let step = CallId::parse(step).title();
            format!(
                "the step {step:?} ran in a transaction that was not committed; commit it before the handler waits or \
                 returns. To catch its failure, or in a parallel branch, put the whole transaction inside a plain step"
            )
        };
        // A retry would repeat the lost step, although the handler may have made up for it in a later one.
        let is_final = last.is_some_and(|last| missing.iter().any(|step| *step != last));
        WaitAnswer { uncommitted: missing.first().map(message), is_final, ..WaitAnswer::default() }
    }

    pub(super) fn rolled_back(calls: &[TentativeStep], last: Option<&String>) -> WaitAnswer {
        let lookup = Lookup::Transactions { calls: calls.to_vec(), last: last.cloned() };
        WaitAnswer { lookup: Some(lookup), ..WaitAnswer::default() }
    }
}

impl WaitAnswer {
    /// Asks the database what has become of the transactions of these calls.
    pub(super) async fn read_transactions(
        &mut self,
        store: &dyn Store,
        calls: &[TentativeStep],
        last: Option<&str>,
    ) -> Result<()> {
        let savepoints: Vec<_> = calls.iter().filter_map(|call| Some(call.transaction?.savepoint)).collect();
        let found = if savepoints.is_empty() { Vec::new() } else { store.transactions(savepoints).await? };
        let mut found = found.into_iter();
        let status = |call: &TentativeStep| call.transaction.and_then(|_| found.next());
        let statuses = calls.iter().map(status).map(|status| status.unwrap_or(TransactionStatus::RolledBack));
        self.judge_transactions(&calls.iter().zip(statuses).collect::<Vec<_>>(), last);
        Ok(())
    }

    fn judge_transactions(&mut self, calls: &[(&TentativeStep, TransactionStatus)], last: Option<&str>) {
        let with_status = |wanted| calls.iter().filter(move |(_, status)| *status == wanted).map(|(call, _)| *call);
        // A rollback that undoes a step also undoes the later ones of its transaction, so the latest stands for all.
        let mut wholes = HashSet::new();
        let latest = with_status(TransactionStatus::Open).rev().filter(|call| wholes.insert(call.whole()));
        self.open = latest.map(|call| call.step.clone()).collect();
        self.uncommitted = with_status(TransactionStatus::RolledBack).next().map(|call| {
            format!(
                "the transaction of the step {:?} was rolled back, and the handler went on without repeating it. To \
                 catch a transaction's failure, put the whole transaction inside a plain step",
                CallId::parse(&call.step).title()
            )
        });
        // Something else was saved while the transaction still seemed open, perhaps to make up for the lost step.
        let of_last = calls.iter().find(|(call, _)| Some(call.step.as_str()) == last).map(|(call, _)| call.whole());
        self.is_final =
            last.is_some() && with_status(TransactionStatus::RolledBack).any(|call| Some(call.whole()) != of_last);
    }
}
