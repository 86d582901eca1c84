//! What an operator does while the workers run.

use acta::State;
use acta::ops::LimitRequest;
use acta_testkit::fixture::{Fixture, namespace};

use super::world::Feature::{PausedQueue, PausedRobot, Regrouping, Restarts, SecondQueue};
use super::world::{KEY_ARRIVES_S, OTHER_QUEUE, QUEUE, World};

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
        if self.has(Restarts) && second < faulty_s && self.one_in(20) {
            self.restart_failures();
        }
        if self.has(Regrouping) && self.shares_limit() && second < faulty_s && self.one_in(60) {
            let (own, other) = if self.one_in(2) { (QUEUE, OTHER_QUEUE) } else { (OTHER_QUEUE, QUEUE) };
            self.io.block_on(self.ledger.queue(own).unwrap().limits().remove("api", None)).unwrap();
            self.join(own, other);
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

    /// Restarts each failed job once. One with a lane would change its place in that.
    fn restart_failures(&mut self) {
        for job in self.jobs().into_iter().filter(|job| job.standing.state == State::Failed) {
            let id = job.identity.id;
            if job.identity.lane.is_none() && !self.restarts.contains_key(&id) {
                self.tell(&format!("{id} is restarted"));
                self.io.block_on(self.ledger.jobs().restart(&id)).unwrap();
                self.restarts.insert(id, self.now());
            }
        }
    }
}
