//! Polls that wait for jobs.
//!
//! Polls for the same queues and names wait in line, and only the first one queries the ledger. The next one goes on
//! from what that has found. A robot that is suspended or isolating a job leaves the line, so that it does not block
//! the others.
//!
//! An add through this server carries the claim of the first poll in its own commit.
//!
//! Idle polls look again at the same moment, so that they share one statement on PostgreSQL, and one transaction on
//! SQLite.

use std::sync::LazyLock;
use std::time::Duration;

use acta::ops::{ClaimRequest, Claims};
use acta_core::Result;
use acta_core::interface::{ClaimOutcome, EmptyReason, Outlook};
use futures_util::future::{select_all, try_join_all};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::Terms;
use super::attempts::{Attempt, Poll};
use crate::app::SECOND;
use crate::poll_state::{Drained, Empty, Look, Waiters, Wish, lock, shared};
use crate::problem::Problem;

/// How often a waiting poll checks whether an earlier request with its key has claimed jobs on another server.
const RECEIPT_INTERVAL: Duration = Duration::from_secs(10);
/// The time that a claim may take to reach the ledger.
const MARGIN: Duration = Duration::from_millis(100);
const MAX_WAIT_WHILE_STOPPING: Duration = Duration::from_secs(2);

impl Waiters {
    fn share(&self, poll: &Poll<'_>, look: &Look) {
        *lock(&self.latest) = Some((look.clone(), wishes(poll).zip(0..).collect()));
    }

    /// The latest look, in the order of this poll.
    fn latest_for(&self, poll: &Poll<'_>) -> Option<Look> {
        let latest = lock(&self.latest);
        let (look, indexes) = latest.as_ref()?;
        let in_order = wishes(poll).map(|wish| indexes[&wish]);
        let (versions, empties) = in_order.map(|index| (look.versions[index], look.empties[index])).unzip();
        Some(Look { versions, empties, again_at: look.again_at })
    }
}

fn wishes(poll: &Poll<'_>) -> impl Iterator<Item = Wish> {
    poll.asked.iter().map(|(queue, claim)| (queue.clone(), claim.names.clone()))
}

impl Look {
    fn new(poll: &Poll<'_>, versions: Vec<u64>, empties: Vec<Empty>, now: Instant) -> Self {
        let is_in_step = are_unmade(&empties) || !poll.app.ledger.has_outlooks();
        let pause = if is_in_step { tick_before(now + SECOND) - now } else { SECOND };
        let again_at = now + empties.iter().map(|empty| empty.due_in()).fold(pause, Duration::min);
        Self { versions, empties, again_at }
    }

    /// What an earlier request's claim has said about the next one.
    fn left_by_claim(poll: &Poll<'_>) -> Option<Self> {
        let Drained { version, at, next } = poll.drained()?;
        Some(Self::new(poll, vec![version], vec![Empty::Unmade(next?)], at))
    }
}

fn are_unmade(empties: &[Empty]) -> bool {
    empties.iter().all(|empty| matches!(empty, Empty::Unmade(_)))
}

/// The last whole second of this process up to this time.
fn tick_before(time: Instant) -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    *ORIGIN + Duration::from_secs(time.duration_since(*ORIGIN).as_secs())
}

/// Waits for jobs until the poll is over.
pub(super) async fn wait_for_jobs(poll: &Poll<'_>, terms: Terms) -> Result<Attempt, Problem> {
    let (app, first, now) = (poll.app, &poll.asked[0].1, Instant::now());
    let (_permit, mut deadline, mut check_at) = (app.admit_waiting()?, now + terms.wait, now);
    // Polls that begin and end on ticks share the statement that checks their receipts.
    if terms.keeps_polling && terms.wait >= 2 * SECOND && app.ledger.has_outlooks() {
        (deadline, check_at) = (tick_before(deadline), tick_before(now + SECOND));
    }
    let waiters = shared(&app.polls.lines, wishes(poll).collect());
    let repeats = first.idempotency_key.clone().map_or_default(|key| shared(&waiters.repeats, key));
    let stop = first.holder.map_or_default(|worker| app.polls.stop_of(poll.caller.name(), worker));
    let stopping = async {
        app.config.stopping.cancelled().await;
        sleep(MAX_WAIT_WHILE_STOPPING).await;
    };
    let over = app.config.shutdown.run_until_cancelled(stop.run_until_cancelled(timeout_at(deadline, stopping)));
    let (mut over, mut turn) = (std::pin::pin!(over), std::pin::pin!(waiters.front.lock()));
    let mut front = loop {
        tokio::select! {
            biased;
            _ = &mut over => return end_in_line(poll, &waiters, terms).await,
            front = &mut turn => break Some(front),
            _ = timeout_at(check_at, repeats.notified()) => check_at += RECEIPT_INTERVAL,
        }
        // A repeated request must not wait in line for the jobs that it already holds.
        if first.idempotency_key.is_some()
            && let Some(Ok(held)) = repeat(poll, &poll.outlooks().await?).await?
        {
            repeats.notify_one();
            return Ok(Ok(held));
        }
    };
    // That the claims were idle for one robot in the line holds for all.
    let mut inherited = waiters.latest_for(poll).filter(|look| are_unmade(&look.empties));
    if inherited.is_none() && terms.keeps_polling {
        inherited = Look::left_by_claim(poll);
    }
    inherited.take_if(|_| app.polls.may_be_repeat(first));
    // A poll on several queues must first look at the others, for their receipts and their order.
    let mut takes_rides = poll.asked.len() == 1;
    let claimed = loop {
        let (is_own, mut apart_for) = (inherited.is_none(), Duration::MAX);
        let look = if let Some(look) = inherited.take() {
            look
        } else {
            // Read the versions first, so that a job added during the claim wakes the poll.
            let versions = try_join_all(poll.claims.iter().map(|(claims, _)| claims.changed(None))).await?;
            match poll.attempt(&versions).await? {
                Ok(claimed) => break claimed,
                Err(empties) => Look::new(poll, versions, empties, Instant::now()),
            }
        };
        for ((claims, claim), empty) in poll.claims.iter().zip(&look.empties) {
            if let Some(hold) = hold_of(claims, claim, *empty).await? {
                // The next poll must not go on from an earlier look.
                front.take().inspect(|_| *lock(&waiters.latest) = None);
                apart_for = if hold == Hold::Apart { apart_for.min(empty.due_in()) } else { apart_for };
            }
        }
        if front.is_some() {
            waiters.share(poll, &look);
        }
        let (held_at, watched) = (Instant::now(), poll.claims.iter().zip(look.versions));
        let changed = select_all(watched.map(|((claims, _), seen)| Box::pin(claims.changed(Some(seen)))));
        tokio::select! {
            biased;
            _ = &mut over => return if is_own { Ok(Err(look.empties)) } else { end_in_line(poll, &waiters, terms).await },
            (changed, ..) = changed => drop(changed?),
            () = sleep_until(look.again_at) => {}
            ride = poll.claims[0].0.next_ride(first), if takes_rides && front.is_some() => match poll.ride(ride).await? {
                outcome @ ClaimOutcome::Claimed(_) => break (0, outcome),
                // A limit or a lane may hold back the next jobs too, and each futile claim would slow an add.
                _ => takes_rides = false,
            },
            () = repeats.notified(), if !is_own => {}
        }
        // The isolated job may have frozen its worker. If this poll claimed the next job, that lease would be lost too.
        if held_at.elapsed() + MARGIN >= apart_for {
            return Ok(Err(look.empties));
        }
    };
    *lock(&waiters.latest) = None;
    repeats.notify_one();
    Ok(Ok(claimed))
}

/// Repeats the claim of an earlier request with this key, if that has taken jobs.
async fn repeat(poll: &Poll<'_>, outlooks: &[Outlook]) -> Result<Option<Attempt>, Problem> {
    if outlooks.iter().any(|outlook| outlook.has_receipt) {
        poll.claim(outlooks, true).await.map(Some)
    } else {
        Ok(None)
    }
}

/// Ends a poll that has made no attempt of its own, with the reasons that the first one has found.
async fn end_in_line(poll: &Poll<'_>, waiters: &Waiters, terms: Terms) -> Result<Attempt, Problem> {
    let needs_outlooks = poll.asked[0].1.idempotency_key.is_some() || (terms.wants_reasons && terms.keeps_polling);
    let outlooks = if needs_outlooks { poll.outlooks().await? } else { vec![Outlook::default(); poll.asked.len()] };
    if let Some(attempt) = repeat(poll, &outlooks).await? {
        return Ok(attempt);
    }
    let found = waiters.latest_for(poll).map_or_default(|look| look.empties);
    let empty = |(index, outlook): (usize, Outlook)| match found.get(index) {
        Some(known @ Empty::Claimed(Some(_))) if !outlook.is_suspended => *known,
        _ => Empty::Unmade(outlook),
    };
    Ok(Err(outlooks.into_iter().enumerate().map(empty).collect()))
}

/// Why this robot was refused jobs that another robot might get.
#[derive(PartialEq)]
enum Hold {
    Suspended,
    /// The robot is running a job in isolation, or is about to.
    Apart,
}

async fn hold_of(claims: &Claims, claim: &ClaimRequest, empty: Empty) -> Result<Option<Hold>> {
    if let Empty::Unmade(outlook) = empty {
        return Ok(outlook.is_suspended.then_some(Hold::Suspended));
    }
    let Some(held) = empty.reason().filter(|empty| empty.why == EmptyReason::Held) else { return Ok(None) };
    let is_suspended = !claims.details_for(claim, Some(held)).await?.suspensions.is_empty();
    Ok(if is_suspended { Some(Hold::Suspended) } else { held.next_at.map(|_| Hold::Apart) })
}
