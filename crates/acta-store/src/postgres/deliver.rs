//! Delivers outbox rows: inserts the new jobs and then their delivery keys, in one transaction. If two calls deliver
//! the same row concurrently, the second conflicts on the key and retries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use acta_core::interface::{Delivered, Enqueued, JobBatch};
use acta_core::model::{Dedup, JobSpec, KeyRecord, is_request_key};
use acta_core::rules::deliver::delivery_record;
use acta_core::value::digest;
use acta_core::{Error, Label, Namespace, Result, Timestamp};

use super::connection::capacity::Call;
use super::enqueue::{NewJobs, enqueued};
use super::rows::cells::millis;
use super::session::{NamespaceNumber, Session, params, statement};
use super::{PostgresStore, codec, errors, transaction};

/// The result of each delivery, by key.
type Known = BTreeMap<Label, Delivered>;

/// The deliveries to accept, and the keys of those to close.
pub(super) struct Request {
    pub(super) namespace: Namespace,
    pub(super) jobs: Vec<(Label, JobSpec)>,
    pub(super) closed: Vec<Label>,
}

impl PostgresStore {
    pub(super) async fn deliver_all(&self, deliver: Request) -> Result<Vec<Delivered>> {
        acta_core::interface::check_deliveries(deliver.jobs.len() + deliver.closed.len())?;
        let most = deliver.jobs.len();
        let mut randoms = self.randoms().await;
        let stems = self.stems(&mut randoms, &deliver.namespace, most);
        let (clock, given, deliver) = (self.clock.clone(), self.given_now(), Arc::new(deliver));
        let mut tries = 1;
        let answers = loop {
            let (deliver, clock, stems) = (Arc::clone(&deliver), clock.clone(), stems.clone());
            // An application's open transaction may have locked a needed key. That must not delay other queues.
            let done = self.db.write_as(Call::Delivery, move |session| {
                session.all(statement!("begin"), &[])?;
                let (ns, _) = session.ensure_namespace(&deliver.namespace)?;
                let now = transaction::now(session, clock.as_deref())?;
                DeliveryContext { session, ns, now }.deliver(&deliver, stems.clone(), given)
            });
            match done.await {
                Err(error) if error.code() == Some(CONTENDED) => {
                    if tries == TRIES {
                        return Err(errors::unavailable(self.db.place(), error.to_string()));
                    }
                    tries += 1;
                }
                done => break done?,
            }
        };
        let created = answers.iter().filter(|answer| matches!(answer, Delivered::Now { created: true, .. })).count();
        randoms.take(created);
        if created > 0 {
            self.notifier.notify(&deliver.namespace);
        }
        Ok(answers)
    }
}

/// The maximum attempts when concurrent calls deliver the same rows.
const TRIES: usize = 5;
const CONTENDED: &str = "contended";

/// A transaction with its namespace and timestamp.
struct DeliveryContext<'s> {
    session: &'s Session,
    ns: NamespaceNumber,
    now: Timestamp,
}

impl DeliveryContext<'_> {
    fn deliver(&self, deliver: &Request, stems: Vec<String>, given: Option<i64>) -> Result<Vec<Delivered>> {
        let keys: Vec<&Label> = deliver.jobs.iter().map(|(key, _)| key).chain(&deliver.closed).collect();
        let known = self.known(&keys)?;
        let (mut changed, mut kept) =
            Arrivals::of(&deliver.jobs, &known).add(self.session, deliver, stems, (given, self.now))?;
        for key in deliver.closed.iter().filter(|key| !known.contains_key(key)).collect::<BTreeSet<_>>() {
            changed.insert(key.clone(), Delivered::Closed);
            kept.extend(Delivered::Closed.record(self.now).map(|record| (key.clone(), record)));
        }
        self.keep(&kept)?;
        answers(&keys, known, changed)
    }

    /// Looks up each delivery without taking locks.
    fn known(&self, keys: &[&Label]) -> Result<Known> {
        let records = key_records(self.session, self.ns, keys.iter().copied())?.into_iter();
        Ok(records.filter_map(|(key, record)| Some((key, Delivered::of(&record, self.now)?))).collect())
    }

    /// Stores the keys. A conflict means that the lookup was stale, and fails the whole call.
    fn keep(&self, kept: &[(Label, KeyRecord)]) -> Result<()> {
        if kept.is_empty() {
            return Ok(());
        }
        let column = |of: fn(&KeyRecord) -> i64| kept.iter().map(|(_, record)| of(record)).collect::<Vec<_>>();
        let keys: Vec<&str> = kept.iter().map(|(key, _)| key.as_str()).collect();
        let ids: Vec<&str> = kept.iter().map(|(_, record)| record.id.as_str()).collect();
        let states: Vec<i16> = kept.iter().map(|(_, record)| i16::from(record.state.code())).collect();
        let expiries: Vec<Option<i64>> = kept.iter().map(|(_, record)| millis(record.expires_at)).collect();
        // A key without an expiry belongs to an existing job.
        let job = |(_, record): &(_, KeyRecord)| record.id.row().filter(|_| record.expires_at.is_none());
        let jobs: Vec<Option<i64>> = kept.iter().map(|kept| job(kept).map(u64::cast_signed)).collect();
        let params = params![
            self.ns => INT4,
            keys => TEXT_ARRAY,
            ids => TEXT_ARRAY,
            column(|record| record.digest) => INT8_ARRAY,
            states => INT2_ARRAY,
            expiries => INT8_ARRAY,
            jobs => INT8_ARRAY,
            self.now.as_millis() => INT8,
        ];
        if self.session.execute(statement!("keep_deliveries"), params)? < kept.len() as u64 {
            return Err(Error::coded_conflict(CONTENDED, "another relay is delivering the same rows"));
        }
        Ok(())
    }
}

/// The stored records of these keys.
pub(super) fn key_records<'k>(
    session: &Session,
    ns: NamespaceNumber,
    keys: impl Iterator<Item = &'k Label>,
) -> Result<BTreeMap<Label, KeyRecord>> {
    let texts: Vec<&str> = keys.map(Label::as_str).collect();
    let rows = session.all(statement!("known_deliveries"), params![ns => INT4, texts => TEXT_ARRAY])?;
    rows.iter().map(|row| Ok((Label::trusted(codec::get::<&str>(row, 4)?), codec::key_record(row, 0)?))).collect()
}

/// The results in the order of `keys`. Repeats of a new key are reported as known.
fn answers(keys: &[&Label], mut known: Known, mut changed: Known) -> Result<Vec<Delivered>> {
    let answer = |key: &&Label| {
        let answer = changed.remove(*key).inspect(|answer| {
            known.insert((*key).clone(), answer.again());
        });
        answer.or_else(|| known.get(*key).cloned()).ok_or_else(|| Error::not_found("delivery", key.as_str()))
    };
    keys.iter().map(answer).collect()
}

/// The distinct new deliveries of a call.
struct Arrivals<'a> {
    /// Their indexes in the call.
    places: Vec<usize>,
    keys: Vec<&'a Label>,
    jobs: Vec<JobSpec>,
}

impl<'a> Arrivals<'a> {
    fn of(arrivals: &'a [(Label, JobSpec)], known: &Known) -> Self {
        let mut new = Self { places: Vec::new(), keys: Vec::new(), jobs: Vec::new() };
        let mut seen = BTreeSet::new();
        for (place, (key, job)) in arrivals.iter().enumerate() {
            if !known.contains_key(key) && seen.insert(key) {
                new.places.push(place);
                new.keys.push(key);
                new.jobs.push(job.clone());
            }
        }
        new
    }

    /// Adds the jobs. Returns each result and the key records to store: a separate record for each delivery that needs
    /// one, or the jobs' own keys if no job has another deduplication key.
    fn add(
        self,
        session: &Session,
        deliver: &Request,
        stems: Vec<String>,
        (given, now): (Option<i64>, Timestamp),
    ) -> Result<(Known, Vec<(Label, KeyRecord)>)> {
        if self.jobs.is_empty() {
            return Ok((Known::new(), Vec::new()));
        }
        let Self { places, keys, jobs } = self;
        let policy = session.policy(&deliver.namespace)?;
        let mut jobs: Vec<JobSpec> = jobs.iter().map(|job| policy.complete(job).into_owned()).collect();
        let are_free = jobs.iter().all(|job| job.dedup.is_none());
        // Whether the delivery needs a record of its own. If not, its key becomes the job's deduplication key.
        let has_own: Vec<bool> =
            jobs.iter().zip(&keys).map(|(job, key)| job.dedup.is_some() || is_request_key(key)).collect();
        for ((job, key), _) in jobs.iter_mut().zip(&keys).zip(&has_own).filter(|(_, has_own)| !**has_own) {
            job.dedup = Some(Dedup { key: (*key).clone(), while_live: false });
        }
        let enqueue = JobBatch::new(deliver.namespace.clone(), jobs);
        let jobs = NewJobs::of(&enqueue, stems, given)?;
        let family = Some(deliver.namespace.family());
        let rows = session.all_in(family, statement!("enqueue"), &jobs.params(params![are_free => BOOL]));
        // Report the index within the original call.
        let rows = rows.map_err(|error| match error {
            Error::At { index, source } => source.at(places.get(index).copied().unwrap_or(index)),
            other => other,
        })?;
        let (mut known, mut kept) = (Known::new(), Vec::new());
        for (((key, answer), job), has_own) in keys.into_iter().zip(enqueued(&rows)?).zip(&enqueue.jobs).zip(has_own) {
            let digest = || digest(&job.payload);
            let record = match &answer {
                _ if has_own => delivery_record(&policy, key, &Delivered::now(answer.clone()), now),
                Enqueued { id, state, .. } if are_free => {
                    Some(KeyRecord { id: id.clone(), state: *state, digest: digest(), expires_at: None })
                }
                _ => None,
            };
            kept.extend(record.map(|record| (key.clone(), record)));
            // Another call may have delivered or closed the row since the lookup.
            let has_come_before = !has_own && !answer.created;
            let answer =
                if has_come_before { Delivered::before(answer.id, answer.state) } else { Delivered::now(answer) };
            known.insert(key.clone(), answer);
        }
        Ok((known, kept))
    }
}
