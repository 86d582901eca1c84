//! Jobs that come from an outbox: each once, and never after its delivery was closed.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use super::enqueue::Lanes;
use super::{Rules, check_size};
use crate::clock::Timestamp;
use crate::error::Result;
use crate::id::JobId;
use crate::name::Label;
use crate::policy::{MOST_ENQUEUED, TOMBSTONE};
use crate::rows::{KeyRecord, Rows};
use crate::state::State;
use crate::store::{Dedup, Delivered, Deliveries, Enqueued, NewJob};

/// What stands for the job where a delivery is closed, in the state of one that was cancelled.
const CLOSED: &str = "closed";

impl Deliveries {
    /// Refuses more than one call may have.
    pub fn check(&self) -> Result<()> {
        let size = match self {
            Self::Arrive(arrivals) => arrivals.len(),
            Self::Close(keys) => keys.len(),
        };
        check_size("number of deliveries", size, MOST_ENQUEUED)
    }
}

impl Delivered {
    /// What the record of a delivery's key says. None where it may arrive.
    pub fn of(record: &KeyRecord, now: Timestamp) -> Option<Self> {
        match record {
            record if record.expires_at.is_some_and(|expires| expires <= now) => None,
            record => Some(Self::before(record.id.clone(), record.state)),
        }
    }

    /// What is answered where the delivery's key stands for this already.
    pub fn before(id: JobId, state: State) -> Self {
        if state == State::Cancelled && id.as_str() == CLOSED { Self::Closed } else { Self::Before(id) }
    }

    /// What became of one that has just been enqueued.
    pub fn now(answer: Enqueued) -> Self {
        Self::Now { id: answer.id, created: answer.created, state: answer.state }
    }

    /// What is answered to who says the same again.
    pub fn again(&self) -> Self {
        match self {
            Self::Now { id, .. } => Self::Before(id.clone()),
            known => known.clone(),
        }
    }

    /// The record that keeps this answer as long as a tombstone lives; none where there is nothing to keep.
    pub fn record(&self, now: Timestamp) -> Option<KeyRecord> {
        let (id, state) = match self {
            Self::Now { id, .. } => (id.clone(), State::Succeeded),
            Self::Closed => (JobId::trusted(CLOSED), State::Cancelled),
            Self::Before(_) => return None,
        };
        Some(KeyRecord { id, state, digest: 0, expires_at: Some(now.plus_ms(TOMBSTONE.as_millis())) })
    }
}

impl<R: Rows> Rules<'_, R> {
    /// Takes or closes deliveries.
    pub fn deliver(&mut self, deliveries: &Deliveries) -> Result<Vec<Delivered>> {
        deliveries.check()?;
        match deliveries {
            Deliveries::Arrive(arrivals) => self.arrive(arrivals),
            Deliveries::Close(keys) => keys.iter().map(|key| self.close(key)).collect(),
        }
    }

    fn arrive(&mut self, arrivals: &[(Label, NewJob)]) -> Result<Vec<Delivered>> {
        // Of what is said twice in one call, the first one counts, here as between calls.
        let mut known: HashMap<&Label, Option<Delivered>> = HashMap::with_capacity(arrivals.len());
        let mut new = Vec::with_capacity(arrivals.len());
        let records = self.rows.keys(&arrivals.iter().map(|(key, _)| key).collect::<Vec<_>>())?;
        for (index, ((key, job), record)) in arrivals.iter().zip(records).enumerate() {
            if let Entry::Vacant(unknown) = known.entry(key)
                && unknown.insert(record.and_then(|record| Delivered::of(&record, self.now))).is_none()
            {
                new.push((index, job));
            }
        }
        self.check_all(new.into_iter())?;
        let mut lanes = Lanes::default();
        let mut answers = Vec::with_capacity(arrivals.len());
        for (key, job) in arrivals {
            let answer = if let Some(Some(answer)) = known.get(key) {
                answer.clone()
            } else {
                let answer = self.take(key, job, &mut lanes)?;
                known.insert(key, Some(answer.again()));
                answer
            };
            answers.push(answer);
        }
        self.save_lanes(&lanes)?;
        Ok(answers)
    }

    /// Adds a job under the key of its delivery. One that has a key of its own may be there already, or end before another that has it:
    /// then the delivery is known by a record that stands for itself.
    fn take(&mut self, key: &Label, job: &NewJob, lanes: &mut Lanes) -> Result<Delivered> {
        let job = &*self.policy()?.apply(job);
        if job.dedup.is_some() {
            let answer = Delivered::now(self.enqueue_one(job, lanes)?);
            self.keep(key, &answer)?;
            return Ok(answer);
        }
        let dedup = Dedup { key: key.clone(), while_live: false };
        Ok(Delivered::now(self.add(job, Some(&dedup), lanes)?))
    }

    fn close(&mut self, key: &Label) -> Result<Delivered> {
        if let Some(known) = self.delivered(key)? {
            return Ok(known);
        }
        self.keep(key, &Delivered::Closed)?;
        Ok(Delivered::Closed)
    }

    fn delivered(&mut self, key: &Label) -> Result<Option<Delivered>> {
        let record = self.rows.key(key)?;
        Ok(record.and_then(|record| Delivered::of(&record, self.now)))
    }

    fn keep(&mut self, key: &Label, answer: &Delivered) -> Result<()> {
        match answer.record(self.now) {
            Some(record) => self.rows.save_key(key, &record),
            None => Ok(()),
        }
    }
}
