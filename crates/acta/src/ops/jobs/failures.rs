//! The open failures of a ledger, grouped by cause.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use acta_core::interface::{Found, JobQuery, OpenFailure};
use acta_core::model::FailureKind;
use acta_core::model::grouping::Signature;
use acta_core::{Error, JobId, Label, Namespace, Result, Timestamp};
use serde::Serialize;

use crate::Ledger;

/// How many of the largest groups are listed, separately for failed and for retrying jobs.
const LISTED_GROUPS: usize = 100;
const LISTED_VARIANTS: usize = 10;
const EXAMPLES: u64 = 3;
/// Further groups and variants count only in the totals, which bounds the memory.
const MAX_TRACKED: usize = 20_000;
const MAX_MESSAGE_BYTES: usize = 1_000;

/// The open failures of some queues.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Failures {
    /// The jobs that have failed for good and are not handled.
    pub failed: u64,
    /// The unfinished jobs whose last attempt failed.
    pub retrying: u64,
    /// The failed jobs that are marked as handled. They are in no group.
    pub handled: u64,
    /// The 100 largest groups of failed jobs, then those of retrying jobs.
    pub groups: Vec<FailureGroup>,
    /// The errors of queue files that cannot be read.
    #[serde(skip)]
    pub unreadable: Vec<Error>,
}

/// The failures of one kind that have the same code or, without a code, the same message.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct FailureGroup {
    /// Selects its jobs in a search.
    pub id: String,
    /// Whether its jobs will run again by themselves.
    pub is_retrying: bool,
    /// Business or system.
    pub kind: FailureKind,
    /// The error code.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// The number of its jobs.
    pub count: u64,
    /// When the latest of them failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest: Option<Timestamp>,
    /// Their queues.
    pub queues: BTreeSet<Namespace>,
    /// The ten most frequent messages.
    pub variants: Vec<FailureVariant>,
    /// The three newest jobs.
    pub examples: Vec<FailureExample>,
}

/// The failures of a group whose messages differ only in ids, amounts, times and addresses.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct FailureVariant {
    /// Selects its jobs in a search, like the id of a group.
    pub id: String,
    /// The start of the message, with `…` where the jobs differ.
    pub message: String,
    /// The number of its jobs.
    pub count: u64,
}

/// A job of a group.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct FailureExample {
    /// Its id.
    pub id: JobId,
    /// Its business key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Label>,
}

/// # Failures
impl Ledger {
    /// Groups all open failures of these queues. It reads every job that has an exception, and no others.
    pub async fn failures(&self, queues: &[Namespace]) -> Result<Failures> {
        let (mut tally, mut page) = (Tally::default(), self.store().failures(queues.to_vec(), None).await?);
        loop {
            let after = page.next;
            let next = async {
                match after {
                    Some(_) => self.store().failures(queues.to_vec(), after).await.map(Some),
                    None => Ok(None),
                }
            };
            // The store reads the next page while this one is counted.
            let (next, ()) =
                tokio::join!(biased; next, async { page.failures.drain(..).for_each(|failure| tally.add(failure)) });
            match next? {
                Some(next) => page = next,
                None => break,
            }
        }
        let handled = self.store().handled_counts(queues.to_vec()).await?.iter().sum();
        let rows = std::mem::take(&mut tally.examples);
        let mut failures = Failures { handled, unreadable: page.unreadable, ..tally.finish() };
        self.add_examples(&mut failures.groups, &rows).await?;
        Ok(failures)
    }

    /// Loads each group's example jobs. `rows` has their row numbers by group id.
    async fn add_examples(&self, groups: &mut [FailureGroup], rows: &HashMap<String, Vec<u64>>) -> Result<()> {
        let mut query = JobQuery::new().without_payloads().limit(usize::MAX);
        query.rows = groups.iter().flat_map(|group| rows[&group.id].iter().copied()).collect();
        let jobs = if query.rows.is_empty() { Vec::new() } else { self.store().search(query).await?.jobs };
        for Found { job, .. } in jobs {
            if let Some(group) = groups.iter_mut().find(|group| rows[&group.id].contains(&job.row)) {
                group.examples.push(FailureExample { id: job.identity.id, key: job.identity.key });
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct Tally {
    totals: Failures,
    groups: HashMap<u64, (FailureGroup, HashMap<u32, Pattern>)>,
    patterns: usize,
    examples: HashMap<String, Vec<u64>>,
}

impl Tally {
    fn add(&mut self, OpenFailure { namespace, row, state, at, exception, .. }: OpenFailure) {
        *(if state.is_final() { &mut self.totals.failed } else { &mut self.totals.retrying }) += 1;
        let signature = Signature::of(state, &exception);
        if self.groups.len() == MAX_TRACKED && !self.groups.contains_key(&signature.group) {
            return;
        }
        let (group, patterns) = self.groups.entry(signature.group).or_insert_with(|| {
            let group = FailureGroup {
                id: signature.group_id(),
                is_retrying: !state.is_final(),
                kind: exception.kind,
                code: exception.code.filter(|code| !code.is_empty()),
                count: 0,
                latest: None,
                queues: BTreeSet::new(),
                variants: Vec::new(),
                examples: Vec::new(),
            };
            (group, HashMap::new())
        });
        (group.count, group.latest) = (group.count + 1, group.latest.max(at));
        group.queues.insert(namespace);
        if group.count <= EXAMPLES {
            self.examples.entry(group.id.clone()).or_default().push(row);
        }
        if let Some(pattern) = patterns.get_mut(&signature.variant) {
            pattern.add(&exception.message, &signature.incidentals);
        } else if self.patterns < MAX_TRACKED || patterns.is_empty() {
            self.patterns += 1;
            patterns.insert(signature.variant, Pattern::new(&exception.message, &signature));
        }
    }

    fn finish(self) -> Failures {
        let mut all: Vec<_> = self.groups.into_values().collect();
        all.sort_by_cached_key(|(group, _)| (Reverse(group.count), group.id.clone()));
        let (retrying, failed): (Vec<_>, Vec<_>) = all.into_iter().partition(|(group, _)| group.is_retrying);
        let with_variants = |(group, patterns): (FailureGroup, HashMap<u32, Pattern>)| {
            let mut variants: Vec<_> = patterns.into_values().map(Pattern::finish).collect();
            variants.sort_by_cached_key(|variant| (Reverse(variant.count), variant.id.clone()));
            variants.truncate(LISTED_VARIANTS);
            FailureGroup { variants, ..group }
        };
        let listed = [failed, retrying].into_iter().flat_map(|groups| groups.into_iter().take(LISTED_GROUPS));
        Failures { groups: listed.map(with_variants).collect(), ..self.totals }
    }
}

/// A variant with the message of its newest job.
struct Pattern {
    variant: FailureVariant,
    /// The ranges of the message's incidental values, and whether each value differs in another job.
    values: Vec<(Range<usize>, bool)>,
    is_cut: bool,
}

impl Pattern {
    fn new(message: &str, signature: &Signature) -> Self {
        let start = &message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)];
        let values = signature.incidentals.iter().take_while(|range| range.end <= start.len());
        Self {
            variant: FailureVariant { id: signature.variant_id(), message: start.into(), count: 1 },
            values: values.map(|range| (range.clone(), false)).collect(),
            is_cut: start.len() < message.len(),
        }
    }

    fn add(&mut self, message: &str, values: &[Range<usize>]) {
        self.variant.count += 1;
        for ((own, differs), other) in self.values.iter_mut().zip(values) {
            *differs = *differs || self.variant.message[own.clone()] != message[other.clone()];
        }
    }

    fn finish(mut self) -> FailureVariant {
        for (range, _) in self.values.into_iter().rev().filter(|(_, differs)| *differs) {
            self.variant.message.replace_range(range, "…");
        }
        self.variant.message.extend(self.is_cut.then_some('…'));
        self.variant
    }
}
