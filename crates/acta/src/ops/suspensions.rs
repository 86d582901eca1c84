//! Paused robots, and what the breaker has suspended.

use acta_core::explain::{Pause, Suspension};
use acta_core::internal::gate::Gate;
use acta_core::internal::{PAUSED_ROBOTS, check_size, if_supported};
use acta_core::store::{Hold, RecordKind};
use acta_core::{Error, Label, Result, Timestamp};

use super::remote::Call;
use super::{Author, BATCH, Queue, SummaryOptions};
use crate::internal::records::Records;

pub(super) const GATES: Records<Gate> = Records::of(RecordKind::Gate);

impl Queue {
    /// Its paused robots, and the robots and job names that its breaker has suspended.
    pub async fn suspensions(&self) -> Result<Vec<Suspension>> {
        if self.ledger.remote().is_some() {
            return Ok(self.summary(SummaryOptions::activity(0)).await?.suspensions);
        }
        let Some(gate) = if_supported(GATES.get(&self.ledger, &self.namespace.to_string()).await)? else {
            return Ok(Vec::new());
        };
        Ok(gate.value.suspensions(self.config().await?.breaker.is_some(), self.ledger.clock().now()))
    }

    /// Gives one robot no more jobs of this queue. Its running jobs finish.
    pub async fn pause_robot(&self, robot: &str) -> Result<()> {
        self.set_robot_paused(Label::new("robot", robot)?, true).await
    }

    /// Ends a robot's pause, and its suspensions by the breaker.
    pub async fn resume_robot(&self, robot: &str) -> Result<()> {
        self.set_robot_paused(Label::new("robot", robot)?, false).await
    }

    pub(super) async fn set_robot_paused(&self, robot: Label, paused: bool) -> Result<()> {
        let namespace = self.namespace.clone();
        if let Some(remote) = self.ledger.remote() {
            return remote.act(&self.ledger, Call::HoldRobot { queue: namespace, robot, paused }).await;
        }
        let Author { actor, reason } = self.ledger.author().clone();
        Hold { namespace, lane: None, paused, actor: None, reason: reason.clone() }.check()?;
        self.ledger.require(paused.then_some(PAUSED_ROBOTS)).await?;
        self.check_robot(&robot).await?;
        let pause = Pause { since: self.ledger.clock().now(), actor, reason };
        self.change_gate(|gate| {
            if paused {
                gate.paused.entry(robot.clone()).or_insert_with(|| pause.clone());
            } else {
                gate.paused.remove(&robot);
                gate.close_circuits(Some(&robot));
            }
            check_size("number of paused robots", gate.paused.len(), BATCH)
        })
        .await?;
        let verb = if paused { "pause" } else { "resume" };
        self.ledger.audit(format!("{verb} robot {robot} on {}", self.namespace)).await;
        Ok(())
    }

    /// Refuses a name that lacks the token in front of it, because that would match no claim.
    async fn check_robot(&self, robot: &Label) -> Result<()> {
        let summary = self.summary(SummaryOptions::activity(0)).await?;
        let workers = summary.workers().map(|view| &view.worker.card.robot);
        let known: Vec<_> = workers.chain(summary.suspensions.iter().filter_map(|of| of.robot.as_ref())).collect();
        let is_meant = |full: &&&Label| full.as_str().split_once('/').is_some_and(|(_, own)| own == robot.as_str());
        match known.iter().find(is_meant) {
            Some(full) if !known.contains(&robot) => {
                Err(Error::invalid("robot", robot.as_str(), format!("claims with a token; call it {full}")))
            }
            _ => Ok(()),
        }
    }

    /// After a concurrent change, `change` runs again.
    pub(super) async fn change_gate(&self, change: impl Fn(&mut Gate) -> Result<()>) -> Result<()> {
        let key = self.namespace.to_string();
        loop {
            let stored = if_supported(GATES.get(&self.ledger, &key).await)?;
            let (before, read) = stored.map(|stored| (stored.value, Some(stored.version))).unwrap_or_default();
            let mut gate = before.clone();
            change(&mut gate)?;
            let expires_at = if gate.is_empty() { Timestamp::MIN } else { Timestamp::MAX };
            if gate == before || GATES.put(&self.ledger, &key, read, &gate, expires_at).await? {
                return Ok(());
            }
        }
    }
}
