//! What the users of a queue have sent and seen, and the promises that follow from it. It never reads the ledger.

use std::collections::BTreeMap;

use acta::JobId;

/// A job as its producer sent it. Its payload is its number.
#[derive(Clone, Debug, Default)]
pub(super) struct Sent {
    pub(super) number: u64,
    pub(super) lane: Option<u64>,
    pub(super) debounce_key: Option<u64>,
    pub(super) unique_key: Option<u64>,
    /// The jobs that must succeed first.
    pub(super) after: Vec<JobId>,
    pub(super) file: Option<Vec<u8>>,
}

#[derive(Debug, Default)]
pub(super) struct Known {
    pub(super) sent: Sent,
    /// The number that it was first added with.
    first_number: u64,
    pub(super) children: Vec<JobId>,
    /// The children that must end before its next start. After a restart there are none: its handler waits again.
    pub(super) awaited: Vec<JobId>,
    pub(super) is_running: bool,
    pub(super) has_succeeded: bool,
    /// An operator has cancelled it at some time, which ends the promises about its place.
    pub(super) was_cancelled: bool,
}

#[derive(Debug, Default)]
pub(super) struct Observer {
    pub(super) holds_lanes: bool,
    pub(super) concurrency: Option<usize>,
    pub(super) jobs: BTreeMap<JobId, Known>,
    /// The payload that started last for each debounced key.
    pub(super) last_started: BTreeMap<u64, u64>,
    /// Everything so far, for the message of a failure.
    pub(super) story: Vec<String>,
}

impl Observer {
    #[track_caller]
    pub(super) fn promise(&self, holds: bool, promise: &str) {
        assert!(holds, "broken: {promise}\n{}", self.story.join("\n"));
    }

    pub(super) fn job(&mut self, id: &JobId) -> &mut Known {
        self.jobs.get_mut(id).unwrap()
    }

    pub(super) fn added(&mut self, id: &JobId, is_created: bool, sent: Sent) {
        self.story.push(format!("add {id}, created: {is_created}, {sent:?}"));
        let owner =
            self.jobs.iter().find(|(_, job)| sent.unique_key.is_some() && job.sent.unique_key == sent.unique_key);
        self.promise(owner.is_none_or(|(owner, _)| owner == id && !is_created), "a unique key has one job");
        if is_created {
            self.jobs.insert(id.clone(), Known { first_number: sent.number, sent, ..Known::default() });
        } else if sent.debounce_key.is_some() {
            let job = &self.jobs[id];
            self.promise(!job.is_running && !job.has_succeeded, "only a job that has yet to run is replaced");
            self.job(id).sent = sent;
        }
    }

    /// A robot has claimed a job, and found this payload and this file.
    pub(super) fn started(&mut self, id: &JobId, payload: u64, file: Option<&[u8]>) {
        self.story.push(format!("start {id} with {payload}"));
        let (job, running) = (&self.jobs[id], || self.jobs.values().filter(|other| other.is_running));
        let Sent { number, lane, debounce_key, ref after, .. } = job.sent;
        self.promise(!job.is_running && !job.has_succeeded, "a job has one robot, and none after its success");
        self.promise(payload == number && file == job.sent.file.as_deref(), "a job has what was last sent for it");
        self.promise(after.iter().all(|id| self.jobs[id].has_succeeded), "a job runs after its dependencies succeed");
        self.promise(job.awaited.iter().all(|id| !self.jobs[id].is_running), "a parent waits for its children");
        self.promise(self.concurrency.is_none_or(|most| running().count() < most), "a limit is kept");
        let shares_lane = |other: &&Known| lane.is_some() && other.sent.lane == lane;
        self.promise(!running().any(|other| shares_lane(&other)), "a lane runs one job at a time");
        if self.holds_lanes && !job.was_cancelled {
            let mut earlier =
                self.jobs.values().filter(shares_lane).filter(|other| other.first_number < job.first_number);
            self.promise(earlier.all(|other| other.has_succeeded || other.was_cancelled), "a held lane skips no job");
        }
        if let Some(key) = debounce_key {
            self.promise(
                running().all(|other| other.sent.debounce_key != debounce_key),
                "a key runs one job at a time",
            );
            self.promise(self.last_started.get(&key) <= Some(&number), "no debounced payload runs after a later one");
            self.last_started.insert(key, number);
        }
        let job = self.job(id);
        (job.is_running, job.awaited) = (true, Vec::new());
    }

    /// After everything has run, and every failure was retried.
    pub(super) fn finished(&self) {
        for (id, job) in &self.jobs {
            let is_later =
                |other: &Known| other.sent.debounce_key == job.sent.debounce_key && other.sent.number > job.sent.number;
            let is_replaced = job.sent.debounce_key.is_some() && self.jobs.values().any(is_later);
            let is_waived = job.was_cancelled || job.sent.after.iter().any(|id| !self.jobs[id].has_succeeded);
            let is_orphan = self.jobs.values().any(|parent| parent.was_cancelled && parent.children.contains(id));
            self.promise(
                job.has_succeeded || is_replaced || is_waived || is_orphan,
                &format!("no job is lost, but {id} is"),
            );
        }
    }
}
