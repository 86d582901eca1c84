//! The loop's calls to the ledger: exchanges, heartbeats and watches.

use std::sync::Arc;
use std::time::Duration;

use acta_core::interface::{Claimant, Heartbeats, Outcome, Settlement};
use acta_core::loops::worker::{Event, Ticket};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::{TaskKind, TaskOutput, WorkerLoop};
use crate::worker::exchange::{Ask, ByQueue, Exchange, Tried, unless_deleted};
use crate::worker::presence::Registration;

/// The delay before a failed watch is retried. The worker polls in the meantime.
const WATCH_PAUSE: Duration = Duration::from_secs(1);
/// On a remote store, finding the reason for an empty claim costs several round trips. A busy worker is soon woken
/// anyway, so it asks only after this long without a job, and at most this often.
const REASON_INTERVAL: Duration = Duration::from_millis(50);

/// A run until idle gives up once a job has come back this often. By then the ledger's delay has stopped growing.
const MAX_RETURNS: u32 = 20;

/// How often a worker logs that it is paused or suspended.
const EXPLAIN_INTERVAL: Duration = Duration::from_mins(1);

/// The wait for a change in one queue.
#[derive(Clone, Copy, Default)]
pub(super) struct Watch {
    /// The last change token.
    seen: Option<u64>,
    is_running: bool,
    has_failed: bool,
}

impl Watch {
    /// Takes the new token, or `None` after a failure.
    pub(super) fn end(&mut self, token: Option<u64>) -> Option<Event> {
        *self = Self { seen: token.or(self.seen), is_running: false, has_failed: token.is_none() };
        token.map(|_| Event::Changed)
    }
}

impl WorkerLoop {
    /// Waits for a change after the last token seen, in each queue that is not watched yet.
    pub(super) fn watch(&mut self) {
        for index in 0..self.queues.len() {
            if std::mem::replace(&mut self.watches[index].is_running, true) {
                continue;
            }
            let (queue, Watch { seen, has_failed, .. }) = (self.queues[index].queue.clone(), self.watches[index]);
            self.spawn(TaskKind::Watch(index), async move {
                if has_failed {
                    sleep(WATCH_PAUSE).await;
                }
                TaskOutput::Seen(index, queue.store.changed(queue.namespace, seen).await)
            });
        }
    }

    /// How many more calls the worker may claim jobs for.
    fn room_for_calls(&self) -> usize {
        let ahead = if self.prefetched.has_met_timeouts { 0 } else { self.prefetch };
        self.free_slots().saturating_add(ahead).saturating_sub(self.prefetched.len())
    }

    pub(super) fn update_room(&mut self) {
        let in_batches: usize = self.prefetched.gaps(self.free_slots()).map(|(.., room)| room).sum();
        self.worker.set_room(self.room_for_calls().saturating_add(in_batches));
    }

    /// The claims to try: first those that fill batches, and then one for each queue.
    fn asks(&self, wanted: usize) -> Vec<Ask> {
        let (mut order, count) = (self.queue_order.order(), wanted.min(self.room_for_calls()));
        if self.until_idle {
            // An empty claim may have failed a job, whose on-failure handler must run before the worker ends.
            order.extend(order.clone().into_iter().filter(|queue| self.queues[*queue].source.is_some()));
        }
        let gaps = self.prefetched.gaps(self.free_slots()).filter(|(queue, ..)| order.contains(queue));
        let fills = gaps.map(|(queue, name, room)| Ask { queue, fills: Some(name.clone()), count: wanted.min(room) });
        fills.chain(order.iter().map(|&queue| Ask { queue, fills: None, count })).filter(|ask| ask.count > 0).collect()
    }

    pub(super) fn set_asked(&mut self, asks: &[Ask], has_asked: bool) {
        for ask in asks {
            if let Some(name) = &ask.fills {
                self.prefetched.set_asked(ask.queue, name, has_asked);
            }
        }
    }

    pub(super) fn exchange(&mut self, number: u64, results: Vec<(Ticket, Outcome)>, wanted: usize) {
        let wanted = match self.director.clone() {
            Some(director) if results.is_empty() => return self.claim_by(director, number),
            // A director must hear of the results before it claims again.
            Some(_) => 0,
            None => wanted,
        };
        let settlement = |(ticket, outcome): (Ticket, Outcome)| {
            (
                self.queue_order.home(&ticket),
                Settlement { id: ticket.id, claimant: Claimant::fence(ticket.fence), outcome },
            )
        };
        let exchange = Exchange {
            settlements: ByQueue::split(results.into_iter().map(settlement)),
            queues: Arc::clone(&self.queues),
            robot: self.robot.clone(),
            id: self.id,
            asks: self.asks(wanted),
            is_idle: self.worker.running() == 0 && self.queues.len() == 1,
            reason_in: self.reason_in(wanted),
            uses_outlooks: self.ledger.has_outlooks() && !self.until_idle,
            horizon: self.horizon,
        };
        self.set_asked(&exchange.asks, false);
        self.spawn(TaskKind::Exchange(number), async move {
            let mut tried = Tried::default();
            let answer = exchange.run(&mut tried).await;
            TaskOutput::Exchanged(Event::Exchanged { number, answer }, tried)
        });
    }

    pub(super) fn take_exchanged(
        &mut self,
        event: Event,
        Tried { asks, held, unreadable }: Tried,
        events: &mut Vec<Event>,
    ) {
        let until_idle = self.until_idle;
        for job in unreadable.into_iter().filter(|_| until_idle) {
            let returns = self.returns.entry(job).or_default();
            *returns += 1;
            if *returns >= MAX_RETURNS && self.worker.running() == 0 {
                tracing::warn!("this worker cannot get past the jobs whose key it lacks, so it gives up");
                self.shut_down(events);
            }
        }
        if let Event::Exchanged { answer: Ok(answer), .. } = &event
            && let Some((last, empty)) = asks.split_last().filter(|_| !answer.claimed.is_empty())
        {
            let empty = empty.iter().filter(|ask| ask.fills.is_none()).map(|ask| ask.queue);
            self.queue_order.claimed(last.queue, &answer.claimed, empty);
            // Even if the claim got fewer jobs than it asked for, other queues may have jobs, or a batch may have room.
            events.extend((self.queues.len() > 1 || self.has_batches).then_some(Event::Changed));
        }
        if self.queue_order.suspect().is_some()
            && matches!(&event, Event::Exchanged { answer: Ok(answer), .. } if !answer.settled.is_empty())
        {
            // The other queues were not asked, so the worker must not take itself for idle.
            events.push(Event::Changed);
        }
        if !held.is_empty() && self.explain_at <= Instant::now() {
            self.explain_at = Instant::now() + EXPLAIN_INTERVAL;
            for (queue, empty) in held {
                self.background.spawn(self.registrations[queue].clone().explain(empty));
            }
        }
        // A director does its own pausing.
        events.extend(self.director.as_ref().map(|_| Event::Changed));
        self.answered.extend(asks);
        events.push(event);
    }

    pub(super) fn heartbeat(&mut self, tickets: Vec<Ticket>) {
        let beat = |ticket: Ticket| (self.queue_order.home(&ticket), (ticket.id, Claimant::fence(ticket.fence)));
        let mut beats = ByQueue::split(tickets.into_iter().map(beat));
        let calls = join_all(std::mem::take(&mut beats.parts).into_iter().map(|(index, beats)| {
            let (queue, registration) = (self.queues[index].queue.clone(), self.registrations.get(index).cloned());
            let lease = self.lease;
            async move {
                let (namespace, count) = (queue.namespace.clone(), beats.len());
                let worker = registration.as_ref().map(Registration::presence);
                let heartbeats = Heartbeats { namespace, beats, lease, worker };
                let answer = match registration {
                    Some(registration) => registration.send(&queue, heartbeats).await,
                    None => queue.store.heartbeat(heartbeats).await,
                };
                Ok((index, unless_deleted(answer, count)?))
            }
        }));
        self.spawn(TaskKind::Heartbeat, async move {
            let answers: acta_core::Result<_> = calls.await.into_iter().collect();
            TaskOutput::Event(Event::Beaten(answers.map(|answers| beats.join(answers))))
        });
    }

    /// The time until a claim may ask why it is empty; zero if the claim about to be sent may.
    fn reason_in(&mut self, wanted: usize) -> Duration {
        let left = self.reason_from.map_or_default(|from| from.saturating_duration_since(Instant::now()));
        if left.is_zero() && wanted > 0 {
            self.postpone_reason();
        }
        left
    }

    pub(super) fn postpone_reason(&mut self) {
        self.reason_from = self.reason_from.map(|_| Instant::now() + REASON_INTERVAL);
    }
}
