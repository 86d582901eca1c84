//! Paused robots, and what the breaker has suspended.

use acta_core::explain::{Pause, Suspension};
use acta_core::internal::gate::Gate;
use acta_core::internal::{PAUSED_ROBOTS, check_size, if_supported};
use acta_core::store::{Hold, RecordKind};
use acta_core::{Error, Label, Namespace, Result, Timestamp};

use super::workers::Troubles;
use super::{Author, BATCH, Queue, Session, SummaryOptions};
use crate::internal::grants::Right;
use crate::internal::records::Records;

pub(super) const GATES: Records<Gate> = Records::of(RecordKind::Gate);

impl Queue {
    /// The queue's paused robots, and the robots and job names that its breaker has suspended.
    pub async fn suspensions(&self) -> Result<Vec<Suspension>> {
        let mut troubles = Troubles::read(&self.ledger, Some(&self.namespace)).await?;
        let Some(gate) = troubles.gates.remove(&self.namespace.to_string()) else { return Ok(Vec::new()) };
        Ok(gate.suspensions(self.config().await?.breaker.is_some(), self.ledger.clock().now()))
    }

    /// Stops one robot from claiming jobs of this queue. Its running jobs finish.
    pub async fn pause_robot(&self, robot: &str) -> Result<()> {
        self.ledger.perform().hold_robot(self.namespace.clone(), Label::new("robot", robot)?, true).await
    }

    /// Ends a robot's pause, and its suspensions by the breaker.
    pub async fn resume_robot(&self, robot: &str) -> Result<()> {
        self.ledger.perform().hold_robot(self.namespace.clone(), Label::new("robot", robot)?, false).await
    }

    /// Refuses a robot name that lacks its token prefix, because that name would match no claim.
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

    /// Updates the queue's gate record. After a concurrent change, `change` runs again.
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

impl Session<'_> {
    pub(crate) async fn hold_robot(&self, namespace: Namespace, robot: Label, paused: bool) -> Result<()> {
        let queue = self.queue(Right::Operate, &namespace)?;
        let Author { actor, reason } = self.ledger.author().clone();
        Hold { namespace, lane: None, paused, actor: None, reason: reason.clone() }.check()?;
        self.ledger.require(paused.then_some(PAUSED_ROBOTS)).await?;
        queue.check_robot(&robot).await?;
        let pause = Pause { since: self.ledger.clock().now(), actor, reason };
        queue
            .change_gate(|gate| {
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
        self.ledger.audit(format!("{verb} robot {robot} on {:#}", queue.namespace)).await;
        Ok(())
    }
}
