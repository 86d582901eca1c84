//! Queue settings and the deletion of queues.

use acta_core::internal::{join_config, split_config};
use acta_core::{Error, Namespace, QueueConfig, Result};

use super::connection::statement;
use super::session::{Memory, Session};

pub(super) fn config(session: &mut Session<'_>, namespace: &Namespace) -> Result<QueueConfig> {
    let settings = session.namespace(namespace)?.map(|(_, queue)| queue.settings).unwrap_or_default();
    Ok(join_config(&settings, session.policy(namespace)?))
}

pub(super) fn swap_config(
    session: &mut Session<'_>,
    namespace: &Namespace,
    expected: &QueueConfig,
    new: QueueConfig,
) -> Result<bool> {
    if config(session, namespace)? != *expected {
        return Ok(false);
    }
    let (settings, policy) = split_config(new);
    session.configure(namespace, &settings)?;
    let text = serde_json::to_string(&policy).map_err(|error| session.db.unreadable("policy", error))?;
    session.db.execute(statement!("save_policy"), (namespace.to_string(), text))?;
    if !policy.is_partitioned_like(expected) {
        session.db.execute(statement!("unpark_all"), [namespace.to_string()])?;
    }
    Ok(true)
}

pub(super) fn delete_queue(session: &mut Session<'_>, namespace: &Namespace, force: bool) -> Result<()> {
    let (ns, _) = session.namespace(namespace)?.ok_or_else(|| Error::not_found("queue", &namespace.to_string()))?;
    session.rules(namespace, |rules| rules.check_deletion(force))?;
    // Earlier operations of this transaction may have counts for the queue that are not written yet.
    session.finish()?;
    for sql in queue_deletions() {
        session.db.raw.execute(&sql, [ns]).map_err(|error| session.db.fault(&error))?;
    }
    *session.memory = Memory::default();
    Ok(())
}

/// The statements that delete a queue, in order.
pub(super) fn queue_deletions() -> impl Iterator<Item = String> {
    let by_job = ["details", "signals", "steps", "logs", "events", "jobs"]
        .map(|table| format!("DELETE FROM acta_{table} WHERE job IN (SELECT job FROM acta_standing WHERE ns = ?1)"));
    let by_queue =
        ["standing", "foreign", "keys", "lanes", "counters", "minutes", "workers", "throttles", "namespaces"]
            .map(|table| format!("DELETE FROM acta_{table} WHERE ns = ?1"));
    by_job.into_iter().chain(["DELETE FROM acta_events WHERE ns = ?1 AND job IS NULL".into()]).chain(by_queue)
}
