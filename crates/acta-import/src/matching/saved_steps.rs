//! The saved steps of the jobs whose payloads a file corrects.

use acta_core::interface::Restart;
use acta_core::{Result, State};

use super::{Fate, skipped};
use crate::Importer;

/// The remedy for a row whose job has saved steps. Each interface adds the names of its options.
pub(crate) const CHOOSE_STEPS: &str = "say which of them to repeat";

impl Importer {
    /// Applies the `choice` to the jobs whose steps have used a payload that changes, or skips their rows.
    pub(super) async fn choose_steps(&self, fates: &mut [Fate], choice: Option<&Restart>) -> Result<()> {
        let is_changed = |fate: &&mut Fate| matches!(fate, Fate::Replaces(target) if target.correction.is_change);
        let changed: Vec<_> = fates.iter_mut().filter(is_changed).collect();
        let ids =
            changed.iter().filter_map(|fate| if let Fate::Replaces(target) = fate { Some(&target.id) } else { None });
        let (ids, jobs) = (ids.collect::<Vec<_>>(), self.ledger.jobs());
        let kept = jobs.plan_restarts(&ids, &Restart::default()).await?;
        let mut chosen = match choice {
            Some(choice) => jobs.plan_restarts(&ids, choice).await?,
            None => Vec::new(),
        }
        .into_iter();
        for (fate, kept) in changed.into_iter().zip(kept) {
            let (chosen, Fate::Replaces(target)) = (chosen.next(), &mut *fate) else { continue };
            if !kept?.keeps_steps {
                continue;
            }
            let why = match choice.zip(chosen) {
                Some((choice, Ok(plan))) => {
                    target.steps = Some((choice.clone(), plan));
                    continue;
                }
                Some((_, Err(error))) => error.to_string(),
                None => format!("its job has saved steps that used the old payload; {CHOOSE_STEPS}"),
            };
            *fate = Fate::Skipped(skipped(&target.id, Some(State::Failed), why));
        }
        Ok(())
    }
}
