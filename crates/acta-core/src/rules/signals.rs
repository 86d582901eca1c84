//! Signals that are safe to repeat.

use super::Rules;
use super::enqueue::digest_text;
use super::operate::refused;
use crate::internal::{delivery_record, request_key, sha256};
use crate::rows::{KeyRecord, Rows};
use crate::store::{Action, Amendments, Delivered, Operated, Operation};
use crate::{JobId, Json, Label, Name, Result};

impl<R: Rows> Rules<'_, R> {
    /// A repeat changes nothing and succeeds, even if the job has finished since.
    pub(super) fn signal_once(
        &mut self,
        id: &JobId,
        (name, payload): (&Name, &Json),
        key: &Label,
        Amendments { namespace, actor, reason, .. }: &Amendments,
    ) -> Result<Operated> {
        let (_, job) = self.find(id)?;
        let (key, digest) =
            (request_key(&sha256(format!("signal {id} {key}")), 0), digest_text(&format!("{name} {payload}")));
        if let Some(first) = self.rows.key(&key)?.filter(|record| record.expires_at > Some(self.now)) {
            if first.digest != digest {
                return Err(refused(id, &job, "this idempotency key was used for a different signal; use a new key"));
            }
            return Ok(Operated { state: job.state, changed: false, cancel_requested: job.cancel_requested });
        }
        let (action, (actor, reason)) =
            (Action::Signal { name: name.clone(), payload: payload.clone() }, (actor.clone(), reason.clone()));
        let done = self.act(id, &Operation { namespace: namespace.clone(), ids: Vec::new(), action, actor, reason })?;
        let sent = Delivered::Now { id: id.clone(), created: true, state: done.state };
        if let Some(record) = delivery_record(&*self.policy()?, &key, &sent, self.now) {
            self.rows.save_key(&key, &KeyRecord { digest, ..record })?;
        }
        Ok(done)
    }
}
