//! The rows of a file that no key keeps out, although an earlier import has added the same values.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use acta::internal::grants::Right;
use acta::ops::JobView;
use acta_core::model::JobSpec;
use acta_core::value::envelope::is_encrypted;
use acta_core::{Error, JobId, Name, Namespace, Result, State};
use serde::{Deserialize, Serialize};

use super::prints::{Print, Printed, Values, View, has_made_way};
use super::rivals::Revision;
use super::table::{key_parts, named_like};
use crate::matching::{Comparison, Fate};
use crate::remote::perform;
use crate::{ImportOps, ImportRequest, ImportTable, Importer};

const UNREADABLE: &str = "rows without a key cannot be compared with earlier ones, because they cannot be decrypted here; \
    import this file without --server, where all their encryption keys are set, or add --take repeats";

/// What a comparison with the earlier imports has found.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Repeats {
    /// By the index of each row: its job, if that may yet be cancelled.
    pub(crate) rows: BTreeMap<usize, Option<JobId>>,
    /// The queue's revision before the comparison.
    pub(super) revision: Revision,
    /// The imports that had added their jobs.
    pub(super) compared: BTreeSet<Name>,
}

/// How many earlier rows have each print.
#[derive(Default)]
struct Earlier(HashMap<u64, usize>);

impl Earlier {
    fn add(&mut self, prints: impl IntoIterator<Item = u64>) {
        for print in prints {
            *self.0.entry(print).or_default() += 1;
        }
    }

    fn is_empty(&self) -> bool {
        self.0.values().all(|count| *count == 0)
    }

    fn take_any(&mut self, prints: &[Print]) -> Option<u64> {
        prints.iter().find_map(|print| self.take(print))
    }

    /// Takes one row with this print, so that it matches no other. Returns the print under which it was known.
    fn take(&mut self, print: &Print) -> Option<u64> {
        let mut take =
            |print: &u64| self.0.get_mut(print).filter(|count| **count > 0).map(|count| *count -= 1).is_some();
        print.plain().into_iter().find(&mut take).or_else(|| print.tagged().filter(take).min())
    }
}

/// The rows that are compared in one way.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    /// The cells of the key that are empty in its rows. They are compared by the other columns.
    gaps: Vec<String>,
    view: View,
    /// The earlier rows lack unique keys, so the rows that have one are compared too.
    covers_keyed: bool,
    /// The key columns of the earlier rows, in which those may have been empty.
    earlier_keys: Vec<String>,
}

/// The ways to compare the rows of two tables, each as the earlier and the new one name the columns.
fn pairings(earlier: &View, new: &View, gaps: &[String]) -> Vec<(View, View)> {
    if earlier.columns.is_empty() || new.columns.is_empty() {
        return Vec::from_iter(gaps.is_empty().then(|| (earlier.clone(), earlier.clone())));
    }
    let views = |pairs: &[(&String, &String)], unordered: usize| {
        let kept = pairs.iter().filter(|(_, column)| !gaps.contains(column));
        let (before, after): (Vec<_>, _) = kept.map(|&(before, after)| (before.clone(), after.clone())).unzip();
        let unordered = unordered.min(before.len());
        let view = |columns, of: &View| View { columns, unordered, key: of.key.clone() };
        (!before.is_empty()).then(|| (view(before, earlier), view(after, new)))
    };
    let shared = earlier.columns.iter().filter_map(|column| Some((column, named_like(&new.columns, column)?)));
    let shared: Vec<_> = shared.collect();
    let (before, after) = (earlier.columns.len(), new.columns.len());
    if before != after {
        let is_alike = shared.len() == before || 2 * shared.len() > before.max(after);
        return Vec::from_iter(views(&shared, 0).filter(|_| is_alike));
    }
    // The new headings stand for those that are gone: in their order, or else in any.
    let mut added = new.columns.iter().filter(|column| shared.iter().all(|(_, own)| own != column));
    let renamed = earlier
        .columns
        .iter()
        .filter_map(|column| Some((column, named_like(&new.columns, column).or_else(|| added.next())?)));
    let mut pairs: Vec<_> = renamed.collect();
    let in_order = views(&pairs, 0);
    pairs.sort_by_key(|pair| !shared.contains(pair));
    let unordered = pairs.len() - shared.len();
    in_order.into_iter().chain(views(&pairs, unordered).filter(|_| unordered > 1)).collect()
}

/// The key columns in which a row is empty.
pub(super) fn gaps_in_key(job: &JobSpec, table: Option<&ImportTable>) -> Vec<String> {
    let columns = table.map_or(&[][..], |table| &table.key_columns);
    let parts = job.key.as_ref().filter(|_| columns.len() > 1).map(|key| key_parts(key, columns.len()));
    let is_empty =
        |nth: usize| parts.as_ref().map_or(job.key.is_none(), |parts| parts.get(nth).is_none_or(String::is_empty));
    columns.iter().enumerate().filter(|(nth, _)| is_empty(*nth)).map(|(_, column)| column.clone()).collect()
}

impl Group {
    /// Its view, and those in which the cells are empty that someone may have filled in since.
    fn views(&self) -> Vec<View> {
        let without = |columns: &[String]| {
            let mut view = self.view.clone();
            view.columns.iter_mut().filter(|column| named_like(columns, column).is_some()).for_each(String::clear);
            view
        };
        let mut views = vec![self.view.clone(), without(&self.earlier_keys)];
        views.extend(self.earlier_keys.chunks(1).map(without));
        views.dedup();
        views
    }
}

impl Importer {
    /// Compares the rows that would be added with the earlier imports without unique keys. For a row that has no unique
    /// key itself, every earlier import counts.
    pub(crate) async fn repeats(&self, request: &ImportRequest) -> Result<Repeats> {
        if request.file.is_none() || request.jobs.is_empty() {
            return Ok(Repeats::default());
        }
        let encrypted = self.ledger.encrypts().then(|| self.encrypted(request.clone())).transpose()?;
        perform(&self.ledger).repeats(self.namespace.clone(), encrypted.as_ref().unwrap_or(request)).await
    }

    /// The indexes of the rows that would become new jobs, and what was found about the others.
    pub(crate) async fn new_rows(&self, request: &ImportRequest, fates: &[Fate]) -> Result<(Vec<usize>, Comparison)> {
        let comparison = self.compare(request, fates).await?;
        let is_new = |index: &usize| fates[*index].is_new() && !comparison.compared.contains(index);
        Ok(((0..fates.len()).filter(is_new).collect(), comparison))
    }

    /// Adds the rows of an import as a view shows them: from its jobs, and for those that were pruned, from its prints.
    /// The prints are enough if they are of that view, none is void, and nothing is encrypted.
    async fn recall(&self, printed: &Printed, view: &View, earlier: &mut Earlier) -> Result<()> {
        let import = &printed.import;
        let is_stored = import.keyless > 0 && *view == import.view();
        earlier.add(printed.prints().take_while(|_| is_stored));
        if is_stored && import.cancelled_at.is_none() && !self.ledger.encrypts() {
            return Ok(());
        }
        let visit = |job: JobView| {
            let prints = self.possible_prints((&job.job.identity).into(), view);
            if is_stored {
                earlier.take_any(&prints);
            }
            if has_made_way(&job) {
                return Ok(());
            } else if is_encrypted(&self.readable(job.payload())) {
                return Err(Error::conflict(UNREADABLE));
            }
            earlier.add(prints[0].stored());
            Ok(())
        };
        self.visit_jobs(import, visit).await
    }

    /// The jobs of these imports that have neither succeeded nor been cancelled, by their prints.
    async fn open_jobs(&self, imports: &[(&Printed, View)]) -> Result<HashMap<u64, Vec<JobId>>> {
        let mut open = HashMap::<_, Vec<_>>::new();
        for (Printed { import, .. }, view) in imports {
            let visit = |job: JobView| {
                if !matches!(job.state(), State::Succeeded | State::Cancelled) {
                    for print in self.readable_print((&job.job.identity).into(), view).stored() {
                        open.entry(print).or_default().push(job.id().clone());
                    }
                }
                Ok(())
            };
            if import.counts.succeeded < import.added.max(1) {
                self.visit_jobs(import, visit).await?;
            }
        }
        Ok(open)
    }

    /// Those of the `rows` that repeat a row of one of the `imports`.
    pub(super) async fn repeats_among(
        &self,
        request: &ImportRequest,
        rows: &[usize],
        imports: &[Printed],
    ) -> Result<BTreeMap<usize, Option<JobId>>> {
        let (config, table) = (self.config().await?, request.file.as_ref().and_then(|file| file.table.as_ref()));
        let is_keyed = |index: &usize| config.complete(&request.jobs[*index]).dedup.is_some();
        // A row with gaps in its key is compared with and without them.
        let mut by_gaps = BTreeMap::from([(Vec::new(), rows.to_vec())]);
        for (index, gaps) in rows.iter().map(|index| (*index, gaps_in_key(&request.jobs[*index], table))) {
            if !gaps.is_empty() {
                by_gaps.entry(gaps).or_default().push(index);
            }
        }
        let (has_keyless, mut groups) = (!rows.iter().all(is_keyed), BTreeMap::<_, Vec<_>>::new());
        for (printed @ Printed { import, .. }, gaps) in
            imports.iter().flat_map(|one| by_gaps.keys().map(move |gaps| (one, gaps)))
        {
            let covers_keyed = import.has_keyless_rows() || !gaps.is_empty();
            let keys =
                import.table.as_ref().filter(|_| import.keyless > 0).map_or_default(|table| table.key_columns.clone());
            let is_relevant = covers_keyed || (has_keyless && import.table.is_some());
            for (earlier, view) in pairings(&import.view(), &View::of(table), gaps).into_iter().filter(|_| is_relevant)
            {
                let group = Group { gaps: gaps.clone(), view, covers_keyed, earlier_keys: keys.clone() };
                groups.entry(group).or_default().push((printed, earlier));
            }
        }
        let is_unreadable = rows.iter().any(|index| is_encrypted(&self.readable(&request.jobs[*index].payload)));
        let mut repeats = BTreeMap::new();
        for (group, imports) in groups.into_iter().filter(|_| !rows.is_empty()) {
            let (mut earlier, mut found) = (Earlier::default(), BTreeMap::new());
            for (printed, view) in &imports {
                self.recall(printed, view, &mut earlier).await?;
            }
            if is_unreadable && !earlier.is_empty() {
                return Err(Error::conflict(UNREADABLE));
            }
            let is_open = |index: &&usize| !repeats.contains_key(*index) && (group.covers_keyed || !is_keyed(index));
            for view in group.views() {
                for &index in by_gaps[&group.gaps].iter().filter(is_open) {
                    let values = Values::from(&request.jobs[index]);
                    let without_lane = values.lane.map(|_| Values { lane: None, ..values });
                    for values in [values].into_iter().chain(without_lane) {
                        if !found.contains_key(&index) {
                            let print = earlier.take_any(&self.possible_prints(values, &view));
                            found.extend(print.map(|print| (index, print)));
                        }
                    }
                }
            }
            let mut jobs = if found.is_empty() { HashMap::new() } else { self.open_jobs(&imports).await? };
            repeats.extend(found.into_iter().map(|(index, print)| (index, jobs.get_mut(&print).and_then(Vec::pop))));
        }
        Ok(repeats)
    }
}

impl ImportOps<'_> {
    /// [`Importer::repeats`] for the caller.
    pub(crate) async fn repeats(&self, namespace: &Namespace, request: &ImportRequest) -> Result<Repeats> {
        let queue = self.queue(Right::Add, namespace)?;
        let mut repeats = Repeats { revision: queue.revision().await?, ..Repeats::default() };
        let Some(file) = &request.file else { return Ok(repeats) };
        let config = queue.config().await?;
        let is_keyless =
            |job| config.complete(job).dedup.is_none() || !gaps_in_key(job, file.table.as_ref()).is_empty();
        let (has_keyless, mut imports) = (request.jobs.iter().any(is_keyless), Vec::new());
        for printed in queue.printed_imports().await? {
            let has_added = queue.has_added(&printed.import).await?;
            repeats.compared.extend(has_added.then(|| printed.import.id.clone()));
            let is_relevant = has_added && (has_keyless || printed.import.has_keyless_rows());
            // A request that is sent again does not repeat its own rows.
            if is_relevant && !(printed.is_of(request) && queue.has_accepted(request).await?) {
                imports.push(printed);
            }
        }
        if imports.is_empty() {
            return Ok(repeats);
        }
        // A row that its key keeps out needs no question.
        self.admit(namespace, request).await?;
        let (rows, _) = queue.new_rows(request, &queue.fates(request).await?).await?;
        repeats.rows = queue.repeats_among(request, &rows, &imports).await?;
        // The jobs may have been pruned, and their prints be under an encryption key that is gone.
        let is_same = |Printed { import, .. }: &Printed| {
            (&import.sha256, &import.table, import.cancelled_at) == (&file.sha256, &file.table, None)
        };
        if repeats.rows.is_empty()
            && request.jobs.iter().any(|job| is_encrypted(&job.payload))
            && imports.iter().any(is_same)
        {
            repeats.rows = rows.into_iter().map(|index| (index, None)).collect();
        }
        Ok(repeats)
    }
}
