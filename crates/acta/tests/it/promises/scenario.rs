//! Producers, robots and an operator who act at random on one queue.

use acta::ops::{AddRequest, ClaimRequest, FileName, JobAction, JobSpec, Queue, Restart, Spawn};
use acta::{JobId, Ledger, Outcome, State};
use acta_core::interface::{Action, ClaimOutcome, Claimant, JobBatch, wait_for_children};
use acta_core::model::Dedup;
use acta_core::{Job, OnDuplicate, Random as _, Seeded, Span};
use acta_testkit::fixture::{Fixture, json, label};
use acta_testkit::workflows::rejected;

use super::observer::{Observer, Sent};

const QUEUE: &str = "plain/q";
const STEPS: usize = 80;
const LEASE_S: i64 = 3_600;

pub(super) struct Scenario<'f> {
    fixture: &'f Fixture,
    /// The ledger itself, for maintenance.
    local: Ledger,
    ledger: Ledger,
    queue: Queue,
    random: Seeded,
    observer: Observer,
    held: Vec<Job>,
    last_number: u64,
    while_live: bool,
}

impl<'f> Scenario<'f> {
    pub(super) fn new(fixture: &'f Fixture, local: Ledger, ledger: Ledger, seed: u64) -> Self {
        let (queue, random) = (ledger.queue(QUEUE).unwrap(), Seeded::new(seed));
        let observer = Observer { story: vec![format!("case {seed}")], ..Observer::default() };
        Self { fixture, local, ledger, queue, random, observer, held: Vec::new(), last_number: 0, while_live: false }
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.random.next_u64() % bound as u64).unwrap()
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    /// One of the last few jobs, so that the features meet.
    fn recent(&mut self) -> Option<JobId> {
        let mut ids: Vec<_> = self.observer.jobs.keys().cloned().collect();
        ids.sort_by_key(|id| std::cmp::Reverse(id.row()));
        ids.into_iter().nth(self.below(5))
    }

    pub(super) async fn run(mut self) {
        self.configure().await;
        for _ in 0..STEPS {
            match self.below(16) {
                0..5 => self.add().await,
                5..9 => drop(self.claim().await),
                9..12 => self.settle().await,
                12..15 => self.operate().await,
                _ => self.pass_time().await,
            }
        }
        self.finish().await;
    }

    async fn configure(&mut self) {
        (self.observer.holds_lanes, self.while_live) = (self.one_in(2), self.one_in(2));
        self.observer.concurrency = self.one_in(3).then_some(2);
        let settings = serde_json::json!({
            "maxLostLeases": STEPS,
            "onLaneFailure": self.observer.holds_lanes.then_some("hold"),
            "successRetention": self.one_in(2).then_some("1s"),
            "fairBy": self.one_in(4).then_some("/tenant"),
            "limits": Vec::from_iter(self.observer.concurrency.map(|most| serde_json::json!({ "name": "all", "concurrency": most }))),
        });
        self.observer.story.push(format!("{settings}, whileLive: {}", self.while_live));
        self.fixture.configure(QUEUE, &settings.to_string()).await;
    }

    fn next_job(&mut self) -> (JobSpec, Sent) {
        self.last_number += 1;
        (JobSpec::new(json(&self.last_number.to_string())), Sent { number: self.last_number, ..Sent::default() })
    }

    async fn add(&mut self) {
        let (mut job, mut sent) = self.next_job();
        let choice = self.below(2) as u64;
        if self.one_in(2) {
            (sent.debounce_key, sent.lane) = (Some(choice), (choice == 1).then_some(0));
            job.dedup = Some(Dedup { key: label(&format!("debounced {choice}")), while_live: self.while_live });
            job.attributes.on_duplicate = Some(OnDuplicate::Replace);
        } else {
            sent.lane = self.one_in(2).then_some(choice);
            sent.unique_key = self.one_in(4).then_some(choice);
            job.dedup = sent.unique_key.map(|key| Dedup { key: label(&format!("unique {key}")), while_live: false });
            sent.after = Vec::from_iter(self.recent().filter(|_| self.one_in(2)));
            sent.file = self.one_in(3).then(|| sent.number.to_string().into_bytes());
        }
        if let Some(bytes) = &sent.file {
            let mut upload = self.queue.upload(FileName::new("input").unwrap()).await.unwrap();
            upload.write(bytes).await.unwrap();
            job.attributes.attachments = vec![upload.finish(None).await.unwrap().id];
        }
        (job.lane, job.attributes.after) = (sent.lane.map(|lane| label(&lane.to_string())), sent.after.clone());
        job.run_at = self.one_in(5).then(|| self.ledger.clock().now().plus_ms(3_000));
        match self.queue.add(AddRequest::new(vec![job])).await {
            Ok(added) => self.observer.added(&added.items[0].id, added.items[0].created, sent),
            Err(error) => {
                let may_be_pruned = sent.after.iter().any(|id| self.observer.jobs[id].has_succeeded);
                self.observer
                    .promise(may_be_pruned && error.is_invalid(), &format!("a valid job is accepted: {error}"));
            }
        }
    }

    async fn claim(&mut self) -> bool {
        let mut request = ClaimRequest::new(label("robot"));
        (request.count, request.lease) = (1 + self.below(3), Some(Span::from_millis(LEASE_S * 1_000)));
        let ClaimOutcome::Claimed(jobs) = self.queue.claims().claim(&request).await.unwrap() else { return false };
        for job in jobs {
            let (id, mut file) = (&job.identity.id, None);
            for attachment in self.ledger.jobs().attachments(id).await.unwrap() {
                file = self.ledger.jobs().download(id, &attachment).next().await.unwrap();
            }
            self.observer.started(id, job.identity.payload.as_str().parse().unwrap(), file.as_deref());
            self.held.push(job);
        }
        true
    }

    async fn settle(&mut self) {
        if self.held.is_empty() {
            return;
        }
        let index = self.below(self.held.len());
        let job = self.held.remove(index);
        let outcome = match self.below(8) {
            0 | 1 => rejected(),
            2 => Outcome::Release,
            3 if job.identity.parent().is_none() && self.observer.job(&job.identity.id).children.is_empty() => {
                self.spawn(&job).await;
                wait_for_children()
            }
            _ => Outcome::Succeeded(None),
        };
        self.end(&job, outcome).await;
    }

    async fn end(&mut self, job: &Job, outcome: Outcome) {
        let id = &job.identity.id;
        self.observer.story.push(format!("settle {id} as {outcome:?}"));
        let answer = self.queue.claims().settle_one(id, Claimant::fence(job.standing.fence), outcome).await.unwrap();
        let known = self.observer.job(id);
        (known.is_running, known.has_succeeded) = (false, answer.state == State::Succeeded);
        known.awaited = if answer.state == State::Waiting { known.children.clone() } else { Vec::new() };
    }

    async fn spawn(&mut self, parent: &Job) {
        let ((child, sent), queue, id) = (self.next_job(), self.queue.namespace(), &parent.identity.id);
        let children = JobBatch::new(queue.clone(), vec![child]);
        let spawn = Spawn::new(queue.clone(), id.clone(), Claimant::fence(parent.standing.fence), "s", children);
        let ids = self.queue.claims().spawn(spawn).await.unwrap().ids;
        self.observer.added(&ids[0], true, sent);
        self.observer.job(id).children = ids;
    }

    /// Cancels a job that waits, or restarts one that has ended.
    async fn operate(&mut self) {
        let Some(id) = self.recent() else { return };
        let known = &self.observer.jobs[&id];
        // The parent of a running child could be restarted while that child is still asked to stop.
        if known.is_running || known.has_succeeded || known.children.iter().any(|id| self.observer.jobs[id].is_running)
        {
            return;
        }
        let state = self.ledger.jobs().get(&id).await.unwrap().state();
        let result = if state.is_final() {
            self.note_restart(&id).await;
            // A cancelled parent needs the choice to go on without its children.
            let has_children = state == State::Cancelled && !self.observer.jobs[&id].children.is_empty();
            let restart = Restart::default().keeping_steps(has_children.then_some(true));
            self.ledger.jobs().apply(&id, JobAction::restart(restart)).await
        } else {
            self.observer.job(&id).was_cancelled = true;
            self.ledger.jobs().cancel(&id).await
        };
        self.observer.story.push(format!("operate on {id}, which is {state}: {result:?}"));
        let Sent { debounce_key, after, .. } = &self.observer.jobs[&id].sent;
        let is_child = self.observer.jobs.values().any(|parent| parent.children.contains(&id));
        let may_refuse =
            debounce_key.is_some() || is_child || after.iter().any(|id| !self.observer.jobs[id].has_succeeded);
        self.observer.promise(result.is_ok() || may_refuse, "a job whose dependencies have succeeded can be restarted");
    }

    /// The job's own wait is over, and so is that of a parent which its end has woken already.
    async fn note_restart(&mut self, id: &JobId) {
        self.observer.job(id).awaited.clear();
        if let Some((parent, known)) = self.observer.jobs.iter_mut().find(|(_, job)| job.awaited.contains(id))
            && !self.ledger.jobs().get(parent).await.is_ok_and(|job| job.state() == State::Waiting)
        {
            known.awaited.clear();
        }
    }

    /// Sometimes all robots are killed, and their leases expire.
    async fn pass_time(&mut self) {
        let is_kill = self.one_in(3);
        self.observer.story.push(format!("time passes, kill: {is_kill}"));
        self.fixture.pass(if is_kill { LEASE_S + 1 } else { 5 });
        for job in self.held.extract_if(.., |_| is_kill) {
            self.observer.job(&job.identity.id).is_running = false;
        }
        self.local.maintain().await.unwrap();
    }

    /// Lets every job succeed. The operator retries what has failed, and cancels what then still holds up a lane.
    async fn finish(mut self) {
        for round in 0.. {
            while !self.held.is_empty() || self.claim().await {
                for job in std::mem::take(&mut self.held) {
                    self.end(&job, Outcome::Succeeded(None)).await;
                }
            }
            let (mut heads, mut restarted, mut is_over) = (Vec::new(), 0, true);
            for found in self.fixture.all(QUEUE).await.into_iter().rev() {
                let (id, state) = (found.job.identity.id, found.job.standing.state);
                let is_head = state != State::Blocked && found.job.identity.lane.is_some();
                is_over &= state.is_final();
                if is_head && (!state.is_final() || found.job.standing.holds_lane()) {
                    heads.push(id.clone());
                }
                if state == State::Failed || (state == State::Cancelled && !self.observer.jobs[&id].was_cancelled) {
                    restarted += self.ledger.jobs().retry(&id).await.unwrap().changed;
                }
            }
            self.observer.story.push(format!("round {round}: {restarted} restarted, heads: {heads:?}"));
            self.observer.promise(round < 100, "every job comes to an end");
            self.fixture.pass(5);
            self.local.maintain().await.unwrap();
            if restarted == 0 && !self.claim().await {
                if is_over && heads.is_empty() {
                    break;
                }
                self.observer
                    .promise(self.observer.holds_lanes && !heads.is_empty(), "only a held lane needs an operator");
                let oldest = &heads[0];
                self.observer.job(oldest).was_cancelled = true;
                self.ledger.jobs().apply(oldest, &Action::Skip).await.unwrap();
            }
        }
        self.observer.finished();
        assert_eq!(acta_testkit::invariants::violations(&*self.fixture.store).await.unwrap(), [""; 0]);
    }
}
