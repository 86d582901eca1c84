//! One outbox, as a relay works on it.
//!
//! While one batch is on its way into the ledger, what has arrived before is removed and the next one is looked for. Nothing is written
//! in the outbox before it has arrived: a relay that dies leaves its rows as they were, and whoever takes over finds them in the same
//! order. So it is the ledger alone, by the keys of deliveries, that sees to it that none arrives twice.

use std::sync::Arc;
use std::time::Duration;

use acta_core::relay::{Failing, Found, Held, Judged, MOST_TAKEN, PATIENCE, Row, Source};
use acta_core::{Error, Random, Result, Seeded, Span};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::round::{Carried, Failed, Queues, Round};
use crate::ledger::Ledger;
use crate::presence::host;

/// An outbox, its way into the ledger, and what is known of it.
pub(super) struct Line {
    source: Arc<dyn Source>,
    ledger: Ledger,
    hold: Span,
    random: Seeded,
    /// This relay, as others see it.
    relay: String,
    /// Which outbox it is.
    id: Option<String>,
    /// What the source said when it was last held, when that was asked, and since when it is held without a gap.
    held: Option<(Held, Instant, Instant)>,
    /// No row was there since the outbox was last held.
    is_clear: bool,
    stands_by: bool,
    /// What is left out for a while, and since when that is counted.
    failing: Failing,
    begun: Instant,
    batches: watch::Sender<Option<Error>>,
}

impl Line {
    pub(super) fn new(source: Arc<dyn Source>, ledger: &Ledger, hold: Span, mut random: Seeded) -> Self {
        let host: String = host().chars().filter(char::is_ascii).take(30).collect();
        let relay = format!("{host}:{}:{:016x}", std::process::id(), random.next_u64());
        Self {
            source,
            ledger: ledger.clone(),
            hold,
            random,
            relay,
            id: None,
            held: None,
            is_clear: false,
            stands_by: false,
            failing: Failing::default(),
            begun: Instant::now(),
            batches: watch::Sender::new(None),
        }
    }

    /// Changes with every batch. Holds the ledger's error while some queues fail and the others are served.
    pub(super) fn batches(&self) -> watch::Receiver<Option<Error>> {
        self.batches.subscribe()
    }

    /// Delivers what is there, until there is nothing more or something is in the way.
    pub(super) async fn round(&mut self, ending: &watch::Receiver<bool>) -> Result<Found> {
        if self.stands_by && self.hold().await?.is_none() {
            return Ok(Found::Another);
        }
        let mut looked_at = Instant::now();
        let left_out = self.failing.left_out(self.begun.elapsed());
        let look = self.source.look(MOST_TAKEN, &[], &left_out).await?;
        let unmoved = Found::Unmoved(u64::try_from(looked_at.elapsed().as_millis()).unwrap_or(u64::MAX));
        let is_empty = !look.has_found && left_out.is_empty();
        self.is_clear |= is_empty;
        if is_empty {
            self.batches.send_replace(None);
        }
        let mut found = match (look.has_found, look.rows.is_empty()) {
            (false, _) if is_empty => Found::Nothing,
            (true, true) => Found::Something,
            _ => unmoved,
        };
        let is_parallel = self.ledger.store().is_parallel();
        let mut rows = Judged::default();
        if !look.rows.is_empty() {
            let id = self.id().await?;
            match self.hold().await? {
                Some((held, ..)) => rows = Judged::of(look.rows, &id, held, is_parallel),
                None => found = Found::Another,
            }
        }
        let (mut gone, mut removed) = (Vec::new(), 0);
        let mut fault = None;
        while !rows.ids.is_empty() && !*ending.borrow() {
            let Some((held, _, begun)) = self.hold().await? else {
                found = Found::Another;
                break;
            };
            // While nobody held it, others may have decided about what was looked at.
            if looked_at < begun && looked_at.elapsed() > self.hold.to_std() / 3 {
                found = Found::Something;
                break;
            }
            let (source, id, in_hand) = (Arc::clone(&self.source), self.id().await?, rows.ids.clone());
            // Asked anew for each look: a round lasts as long as rows come, and a queue rests for seconds.
            let left_out = self.failing.left_out(self.begun.elapsed());
            let arrived = std::mem::take(&mut gone);
            let ahead = async {
                let removed = remove(&*source, &arrived).await?;
                let at = Instant::now();
                let look = source.look(MOST_TAKEN, &in_hand, &left_out).await?;
                Ok::<_, Error>((removed, at, Judged::of(look.rows, &id, held, is_parallel)))
            };
            let carried_from = Instant::now();
            let (carried, next) = tokio::join!(self.carry(rows, &id), ahead);
            gone = carried.gone;
            fault = self.learn(&carried.queues, carried.fault, carried_from.elapsed());
            let (before, at, next) = next?;
            removed += before;
            // What was looked at meanwhile may stand behind what was held up. Where nothing could be removed, somebody has it locked.
            let is_stuck = before == 0 && !arrived.is_empty();
            rows = if carried.is_smooth && !is_stuck { next } else { Judged::default() };
            looked_at = at;
        }
        removed += remove(&*self.source, &gone).await?;
        match fault {
            Some(fault) => Err(fault),
            None if found == unmoved && removed > 0 => Ok(Found::Something),
            None => Ok(found),
        }
    }

    /// Which queues the ledger takes rows for just now; the fault, if it takes none for any. It was asked `taken` ago.
    fn learn(&mut self, queues: &Queues, fault: Option<Failed>, taken: Duration) -> Option<Error> {
        for queue in &queues.served {
            self.failing.went_well(queue);
        }
        let is_recovered = self.failing.left_out(self.begun.elapsed()).is_empty();
        self.batches.send_modify(|error| drop(error.take_if(|_| is_recovered)));
        let Failed { what, is_everywhere } = fault?;
        if is_everywhere {
            return Some(what);
        }
        self.batches.send_replace(Some(what));
        for queue in &queues.failing {
            self.failing.failed(queue, taken, self.begun.elapsed());
        }
        None
    }

    /// Which outbox it is.
    async fn id(&mut self) -> Result<String> {
        if self.id.is_none() {
            self.id = Some(self.source.id().await?);
        }
        Ok(self.id.clone().unwrap_or_default())
    }

    async fn carry(&mut self, rows: Judged, id: &str) -> Carried {
        let round =
            Round { source: &*self.source, ledger: &**self.ledger.store(), id, until: Instant::now() + PATIENCE };
        round.run(rows, &mut self.random).await
    }

    /// Has the outbox, for two thirds of its time at least, and since when; none where another relay has it.
    async fn hold(&mut self) -> Result<Option<(Held, Instant, Instant)>> {
        if let Some(held) = self.held.filter(|(_, at, _)| at.elapsed() < self.hold.to_std() / 3) {
            return Ok(Some(held));
        }
        let at = Instant::now();
        let unbroken = self.held.filter(|(_, before, _)| at.duration_since(*before) < self.hold.to_std());
        let begun = unbroken.map_or(at, |(.., begun)| begun);
        let held = self.source.hold(&self.relay, self.hold, self.is_clear).await?;
        self.is_clear &= held.is_none();
        self.stands_by = held.is_none();
        self.held = held.map(|held| (held, at, begun));
        Ok(self.held)
    }

    /// Lets go of the outbox, if that can be said.
    pub(super) async fn end(self) {
        if self.held.is_some() {
            let said = timeout(PATIENCE, self.source.let_go(&self.relay)).await;
            if let Err(fault) = said.unwrap_or_else(|_| Err(silent())) {
                tracing::warn!(%fault, "the outbox waits until this relay's time is over");
            }
        }
    }
}

fn silent() -> Error {
    Error::Unavailable { place: "the outbox".into(), why: "did not answer".into() }
}

async fn remove(source: &dyn Source, gone: &[Row]) -> Result<u64> {
    if gone.is_empty() { Ok(0) } else { source.remove(gone).await }
}
