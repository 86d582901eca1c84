//! Matches each sleep to its saved deadline.

use std::panic::Location;
use std::sync::LazyLock;

use acta_core::Timestamp;
use acta_core::internal::waits::{NOTE_PREFIX, SLEEP_PREFIX, woken_note};
use serde::{Deserialize, Serialize};

use super::Context;
use super::steps::within;
use crate::JobError;

/// The delay before the extra run that checks whether a sleep's duration varies between runs.
const SECOND_LOOK_MS: i64 = 1_000;

/// A saved unnamed sleep, with the details that distinguish it from other sleeps of the same number.
#[derive(Serialize, Deserialize)]
struct Slot {
    ms: i64,
    after: Option<String>,
    inside: Option<String>,
    site: Option<String>,
    until: Timestamp,
}

/// Identifies a sleep's call site and build. The executable's size changes with nearly every deploy.
fn site_of(call: &Location<'_>) -> String {
    static SIZE: LazyLock<u64> =
        LazyLock::new(|| std::env::current_exe().and_then(std::fs::metadata).map_or(0, |file| file.len()));
    format!("{}:{}:{}", call.line(), call.column(), *SIZE)
}

impl Context {
    /// The deadline saved in `step`, unless the sleep is over.
    pub(super) async fn unless_over(&self, step: &str, until: Timestamp) -> Result<Option<Timestamp>, JobError> {
        let is_woken = self.kept(&woken_note(until)).await?.is_some() && !self.trail().fresh.contains(step);
        Ok((until > self.now() && !is_woken).then_some(until))
    }

    /// The deadline of the next unnamed sleep, unless it is over. `ms` is the time from now to `asked`.
    ///
    /// The sleep saved under the same number may be a different one, so each distinct sleep gets its own slot.
    pub(super) async fn unnamed_sleep(
        &self,
        ms: i64,
        asked: Timestamp,
        call: &Location<'_>,
    ) -> Result<Option<Timestamp>, JobError> {
        let (number, inside, after) = {
            let mut trail = self.trail();
            // Later runs skip a sleep inside a step, so it must not change the numbers of the others.
            let inside = within().map(|step| format!("{}:{step}", trail.count(format!("sleep in {step}"))));
            let number =
                if inside.is_some() { trail.counted(SLEEP_PREFIX) + 1 } else { trail.count(SLEEP_PREFIX.into()) };
            (number, inside, trail.anchor.clone())
        };
        let (mut until, mut slot) = (self.keep(&format!("{SLEEP_PREFIX}{number}"), asked).await?, 0);
        let site = Some(site_of(call));
        loop {
            let note = format!("{NOTE_PREFIX}slot:{number}:{slot}");
            let saved = self
                .keep(&note, Slot { ms, after: after.clone(), inside: inside.clone(), site: site.clone(), until })
                .await?;
            slot += 1;
            if saved.inside != inside || (saved.ms != ms && saved.after != after) {
                until = asked;
                continue;
            }
            until = saved.until.plus_ms(ms.saturating_sub(saved.ms));
            // A sleep that an earlier release began gets its first slot only now.
            let holder = if slot == 1 { format!("{SLEEP_PREFIX}{number}") } else { note.clone() };
            let (asked_note, varies_note) = (format!("{note}:asked"), format!("{note}:varies"));
            if ms <= saved.ms
                || saved.site == site
                || until <= self.now()
                || self.kept(&varies_note).await?.is_some()
                || self.kept(&woken_note(saved.until)).await?.is_some()
            {
                return self.unless_over(&holder, saved.until).await;
            }
            // Changed code asks for a longer sleep. Only another run can show whether the duration varies between runs.
            let is_first_check = self.kept(&asked_note).await?.is_none();
            if self.keep(&asked_note, ms).await? != ms {
                self.keep(&varies_note, true).await?;
                return self.unless_over(&holder, saved.until).await;
            } else if is_first_check {
                return Ok(Some(self.now().plus_ms(SECOND_LOOK_MS)));
            }
        }
    }
}
