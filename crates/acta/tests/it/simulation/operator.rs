//! What an operator does while the workers run.

use acta::ops::LimitRequest;
use acta::{State, Timestamp};
use acta_core::interface::Action;
use acta_testkit::fixture::{Fixture, namespace};

use super::handlers::Act;
use super::world::Feature::{Cancels, PausedQueue, PausedRobot, Regrouping, Restarts, SecondQueue};
use super::world::{KEY_ARRIVES_S, OTHER_QUEUE, QUEUE, World};

pub(super) struct Cancel {
    pub(super) at: Timestamp,
    /// That of the job's latest claim at the time.
    pub(super) fence: u64,
    pub(super) is_forced: bool,
}

impl World {
    pub(super) fn operate(&mut self, second: i64, faulty_s: i64) {
        if second == KEY_ARRIVES_S {
            let links = self.processes.iter().map(|process| &process.link);
            links.filter(|link| !link.has_key).for_each(|link| link.terminate());
        }
        if self.has(PausedRobot) {
            self.pause_robot(second, faulty_s);
        }
        if self.has(PausedQueue) && self.has(SecondQueue) && second == faulty_s * 3 / 4 {
            self.io.block_on(self.ledger.queue(OTHER_QUEUE).unwrap().pause()).unwrap();
        }
        if self.one_in(10) {
            self.send_signals();
        }
        if self.has(Cancels) && second < faulty_s && self.one_in(90) {
            self.cancel_a_job();
        }
        if self.has(Restarts) && second < faulty_s && self.one_in(20) {
            self.restart_failures();
        }
        if self.has(Regrouping) && self.shares_limit() && second < faulty_s && self.one_in(60) {
            let (own, other) = if self.one_in(2) { (QUEUE, OTHER_QUEUE) } else { (OTHER_QUEUE, QUEUE) };
            self.io.block_on(self.ledger.queue(own).unwrap().limits().remove("api", None)).unwrap();
            self.join(own, other);
        }
    }

    /// Sends one signal to each job that needs it, before or after that job has reached its wait.
    fn send_signals(&mut self) {
        let journal = self.journal.lock().unwrap();
        for run in journal.runs.iter().filter(|run| run.task.act == Act::AwaitSignal) {
            let id = &run.job.identity.id;
            if self.signalled.insert(id.clone()) && !self.io.block_on(self.fixture.state(id)).is_final() {
                self.io.block_on(self.ledger.signal(id, "go", &run.task.number)).unwrap();
            }
        }
    }

    fn cancel_a_job(&mut self) {
        let mut jobs = self.jobs();
        jobs.retain(|job| !job.standing.state.is_final() && !self.cancels.contains_key(&job.identity.id));
        if !jobs.is_empty() {
            let (job, is_forced) = (self.pick(&jobs), self.one_in(3));
            self.tell(&format!("{} is cancelled; by force: {is_forced}", job.identity.id));
            self.io.block_on(self.ledger.jobs().apply(&job.identity.id, &Action::Cancel { force: is_forced })).unwrap();
            self.cancels.insert(job.identity.id, Cancel { at: self.now(), fence: job.standing.fence, is_forced });
        }
    }

    /// Lets a queue share the limit of another, with the numbers that it has.
    pub(super) fn join(&self, queue: &str, other: &str) {
        let mut request = LimitRequest::default();
        request.shared_with = Some(vec![namespace(other)]);
        self.io.block_on(self.ledger.queue(queue).unwrap().limits().update("api", request)).unwrap();
    }

    /// Pauses a robot under the name that its process shows.
    fn pause_robot(&mut self, second: i64, faulty_s: i64) {
        let queue = self.ledger.queue(QUEUE).unwrap();
        if second == faulty_s / 4 {
            let process = self.processes.iter().find(|process| process.link.name.starts_with("desk")).unwrap();
            self.io.block_on(queue.pause_robot(&process.link.name)).unwrap();
            self.pause = Some((self.now(), Fixture::at(faulty_s / 2)));
        } else if second == faulty_s / 2 {
            self.io.block_on(queue.resume_robot("desk")).unwrap();
        }
    }

    /// Restarts each failed job once. One with a lane would change its place in that, and a debounced job or a child
    /// may have been succeeded by another.
    fn restart_failures(&mut self) {
        for job in self.jobs().into_iter().filter(|job| job.standing.state == State::Failed) {
            let is_tied =
                job.identity.lane.is_some() || job.identity.attributes.replaces() || job.identity.parent().is_some();
            let id = job.identity.id;
            if !is_tied && !self.restarts.contains_key(&id) {
                self.tell(&format!("{id} is restarted"));
                self.io.block_on(self.ledger.jobs().restart(&id)).unwrap();
                self.signalled.remove(&id);
                self.restarts.insert(id, self.now());
            }
        }
    }
}
