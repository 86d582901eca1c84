//! Finding the jobs that hold a value, wherever they hold it.

use std::collections::HashMap;

use acta_core::interface::{ChunkQuery, JobQuery, LifeParts, StreamOf};
use acta_core::model::search::{Hit, Search};
use acta_core::model::stream::{ChunkKind, EventList};
use acta_core::value::envelope::is_encrypted;
use acta_core::{JobId, Json, Result, StoreExt as _};
use futures_util::{StreamExt as _, TryStreamExt as _};
use serde::Serialize;

use crate::ops::{BATCH, JobView, Jobs, Selection, Target};

/// How many jobs have their history, steps, files and log read at a time.
const CONCURRENCY: usize = 8;

/// Where a search has matched a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = SearchMatch))]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Match {
    /// The job.
    pub id: JobId,
    /// The part of the job, such as `payload.customer` or `log`.
    pub place: String,
    /// The match with its surroundings, in lower case.
    pub excerpt: String,
    /// False if the job has the text only inside a longer word or number.
    pub is_whole: bool,
}

/// What erasing the matches of a query would do.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Erasure {
    /// The jobs to erase.
    pub selection: Selection,
    /// If the query has a search: what it has matched in each of them.
    pub matches: HashMap<JobId, Match>,
    /// The finished jobs that are left out, because they have the text only inside a longer word or number.
    pub partial: Vec<Match>,
    /// How many matches cannot be erased, because they are unfinished.
    pub unfinished: usize,
    /// How many jobs could not be searched without their encryption keys.
    pub encrypted: usize,
}

/// The search of one job. It keeps the first match that is a whole word or number, or else the first partial match.
struct Finder<'f> {
    search: &'f Search,
    jobs: &'f Jobs,
    id: &'f JobId,
    best: Option<Match>,
    has_unreadable: bool,
}

impl Finder<'_> {
    fn is_done(&self) -> bool {
        self.best.as_ref().is_some_and(|best| best.is_whole)
    }

    fn note(&mut self, place: &str, hit: Option<Hit>) {
        if let Some(Hit { path, excerpt, is_whole }) = hit
            && (self.best.is_none() || (is_whole && !self.is_done()))
        {
            self.best = Some(Match { id: self.id.clone(), place: format!("{place}{path}"), excerpt, is_whole });
        }
    }

    fn text(&mut self, place: &str, text: Option<&str>) {
        self.note(place, text.and_then(|text| self.search.find_in_text(text)));
    }

    fn json(&mut self, place: &str, json: Option<&Json>) {
        let Some(json) = json else { return };
        let readable = self.jobs.ledger.encryption().readable_value(json);
        self.has_unreadable |= readable.is_err();
        let (Ok(json) | Err(json)) = readable;
        self.note(place, self.search.find_in_json(&json));
    }

    fn look_at(&mut self, job: &JobView) {
        let (identity, detail) = (&job.job.identity, &job.job.detail);
        self.json("payload", Some(&identity.payload));
        for (place, label) in [("key", &identity.key), ("dedupKey", &identity.dedup_key), ("lane", &identity.lane)] {
            self.text(place, label.as_ref().map(acta_core::Label::as_str));
        }
        self.text("id", Some(identity.id.as_str()).filter(|id| self.search.is_exactly(id)));
        self.json("metadata", Some(&Json::trusted(serde_json::json!(identity.attributes.metadata).to_string())));
        self.json("output", detail.output.as_ref());
        self.text("progress", detail.progress.as_deref());
        self.text("note", job.handled().and_then(|handled| handled.note.as_deref()));
        if let Some(exception) = &detail.exception {
            self.text("exception", Some(&exception.message));
            self.text("exception.code", exception.code.as_deref());
            self.json("exception.details", exception.details.as_ref());
        }
    }

    /// Searches what is stored beside the job.
    async fn look_beside(&mut self, job: &JobView) -> Result<()> {
        let (store, id) = (self.jobs.ledger.store(), self.id);
        let history = store.history(id.clone()).await?;
        let was_signalled = history.iter().any(|entry| entry.event == acta_core::model::EventKind::Signalled);
        for entry in history {
            self.text("history", entry.reason.as_deref());
            let previous = entry.previous_payload();
            self.json("previousPayload", previous.as_ref());
            // The ciphertext of a previous payload would match by chance.
            self.json("history", entry.exception.as_ref().filter(|_| !previous.as_ref().is_some_and(is_encrypted)));
        }
        let has_run = job.job.standing.fence > 0;
        if has_run {
            for (name, value) in store.steps(id.clone()).await? {
                let value = self.jobs.ledger.encryption().decrypt_step(&name, &value).unwrap_or(value);
                self.text("step", Some(&name));
                self.json(&format!("step {name}"), Some(&value));
            }
        }
        if has_run || !job.job.identity.attributes.attachments.is_empty() {
            for file in store.attachments(id.clone()).await? {
                self.text("file name", Some(file.name.as_str()));
            }
        }
        if has_run && !self.is_done() {
            self.text("log", Some(&store.read_log(id.clone(), 0).await?));
        }
        if was_signalled {
            for signal in store.life(id.clone(), LifeParts::Signals).await?.signals {
                self.json(&format!("signal {}", signal.name), Some(&signal.payload));
            }
        }
        match job.job.identity.stream_root().filter(|_| !self.is_done()) {
            Some(root) => {
                self.look_in_stream(StreamOf { root: root.clone(), job: Some((job.job.row, id.clone())) }).await
            }
            None => Ok(()),
        }
    }

    /// A name may be spread over several tokens, so the texts of each step and name are also searched as one.
    async fn look_in_stream(&mut self, stream: StreamOf) -> Result<()> {
        let (ledger, mut texts, mut passed) = (&self.jobs.ledger, HashMap::<_, String>::new(), 0);
        loop {
            let chunks = ledger.store().read_stream(stream.clone(), ChunkQuery::After(passed)).await?;
            let Some(last) = chunks.last() else { break };
            passed = last.number;
            for chunk in chunks.into_iter().map(|stored| stored.chunk).filter(|chunk| chunk.kind == ChunkKind::Events) {
                let Ok(EventList::<Vec<Json>> { stream: name, values }) = serde_json::from_str(&chunk.body) else {
                    continue;
                };
                let text = texts.entry((chunk.step, name)).or_default();
                for value in values {
                    self.json("stream", Some(&value));
                    let plain = ledger.encryption().decrypt(&value).ok();
                    text.extend(plain.and_then(|plain| serde_json::from_str::<String>(plain.as_str()).ok()));
                }
            }
        }
        for text in texts.values() {
            self.text("stream", Some(text));
        }
        Ok(())
    }
}

impl Jobs {
    /// Selects the finished jobs that match a query, for erasing them. This changes nothing.
    ///
    /// A search here also covers a job's lane, metadata, history, previous payloads, steps, signals, stream, file names and
    /// log. A job that has the text only inside a longer word or number is selected only `with_partial`.
    pub async fn select_to_erase(&self, mut query: JobQuery, with_partial: bool) -> Result<Erasure> {
        query.check_for_action()?;
        query.check()?;
        let search = query.take_search();
        query.without_payloads = search.is_none();
        let (mut query, selection) = (query.oldest_first().limit(BATCH), Selection::of(Vec::new(), Vec::new()));
        let mut erasure =
            Erasure { selection, matches: HashMap::new(), partial: Vec::new(), unfinished: 0, encrypted: 0 };
        loop {
            let page = self.list(query.clone()).await?;
            let searches: Vec<_> = page.jobs.iter().map(|job| self.search_job(job, search.as_ref())).collect();
            let found: Vec<_> = futures_util::stream::iter(searches).buffered(CONCURRENCY).try_collect().await?;
            for (job, (best, has_unreadable)) in page.jobs.iter().zip(found) {
                let is_wanted = search.is_none() || best.as_ref().is_some_and(|best| best.is_whole || with_partial);
                match (is_wanted, job.state().is_final()) {
                    (true, true) => {
                        erasure.selection.targets.push(Target::from(job));
                        erasure.matches.extend(best.map(|best| (job.id().clone(), best)));
                    }
                    (true, false) => erasure.unfinished += 1,
                    (false, is_final) => {
                        erasure.encrypted += usize::from(has_unreadable && is_final);
                        erasure.partial.extend(best.filter(|_| is_final));
                    }
                }
            }
            if page.next.is_none() {
                erasure.selection.unreadable = page.unreadable;
                return Ok(erasure);
            }
            query = query.after(page.next);
        }
    }

    /// The best match in a job, and whether some of its values could not be decrypted.
    async fn search_job(&self, job: &JobView, search: Option<&Search>) -> Result<(Option<Match>, bool)> {
        let Some(search) = search else { return Ok((None, false)) };
        let mut finder = Finder { search, jobs: self, id: job.id(), best: None, has_unreadable: false };
        finder.look_at(job);
        match if finder.is_done() { Ok(()) } else { finder.look_beside(job).await } {
            // It was pruned meanwhile.
            Err(error) if error.is_not_found() => Ok((None, false)),
            looked => looked.map(|()| (finder.best, finder.has_unreadable)),
        }
    }
}
