//! Operator actions, queue settings, the deletion of queues, and the end of an upgrade.

use std::sync::Arc;

use acta_core::interface::Amendments;
use acta_core::interface::Operated;
use acta_core::model::sharing::Change;
use acta_core::model::{join_config, sharing, split_config, unknown};
use acta_core::{Error, Namespace, QueueConfig, Result};

use super::SqliteStore;
use super::connection::statement;
use super::rows::SqlRows;
use super::session::{Memory, Session};
use crate::bulk;

impl SqliteStore {
    pub(super) async fn amend_jobs(&self, amendments: &Amendments) -> Result<Vec<Result<Operated>>> {
        let write = |part: Amendments| {
            let clock = Arc::clone(&self.environment.clock);
            self.change(part.namespace.clone(), move |rules| bulk::apply(&part, rules, &*clock))
        };
        bulk::in_parts(amendments, usize::MAX, write).await
    }
}

pub(super) fn config(session: &mut Session<'_>, namespace: &Namespace) -> Result<QueueConfig> {
    sharing::resolve(namespace, stored_config(session, namespace)?, |owner| session.policy(owner))
}

pub(super) fn stored_config(session: &mut Session<'_>, namespace: &Namespace) -> Result<QueueConfig> {
    let settings = session.namespace(namespace)?.map_or_default(|(_, queue)| queue.settings);
    Ok(join_config(&settings, session.policy(namespace)?))
}

pub(super) fn swap_config(
    session: &mut Session<'_>,
    namespace: &Namespace,
    expected: &QueueConfig,
    new: &QueueConfig,
) -> Result<bool> {
    if config(session, namespace)? != *expected {
        return Ok(false);
    }
    let plan = sharing::plan(namespace, (expected, new), &mut |other| config(session, other))?;
    for Change { queue, before, after, stored } in plan.changes {
        write_config(session, &queue, stored)?;
        let Some((ns, queue)) = session.namespace(&queue)? else { continue };
        if after.on_lane_failure != before.on_lane_failure {
            session.notify(statement!("notify_held_waiters"), [ns])?;
        }
        if !after.is_partitioned_like(&before) {
            SqlRows::new(session, ns, queue).change_limits(&after)?;
        }
    }
    session.rules(namespace, |rules| rules.gather_usage(&plan.regroupings)).map(|_| true)
}

pub(super) fn write_config(session: &mut Session<'_>, namespace: &Namespace, config: QueueConfig) -> Result<()> {
    let (settings, policy) = split_config(config);
    session.configure(namespace, &settings)?;
    let stored: Option<String> = session.db.first(statement!("policy"), [namespace.to_string()], |row| row.get(0))?;
    let text = unknown::rewrite(stored.as_deref(), &policy).map_err(|error| session.db.unreadable("policy", error))?;
    session.db.execute(statement!("save_policy"), (namespace.to_string(), text)).map(drop)
}

pub(super) fn finalize(session: &mut Session<'_>) -> Result<()> {
    let format = super::migrate::format(session.db)?.finalized();
    session.memory.format = None;
    session.db.execute(statement!("save_format"), [format.version, format.oldest]).map(drop)
}

/// Hides the queue, and frees its name. [`super::maintenance::purge`] deletes its data.
pub(super) fn delete_queue(session: &mut Session<'_>, namespace: &Namespace, force: bool) -> Result<()> {
    let (ns, _) = session.namespace(namespace)?.ok_or_else(|| Error::not_found("queue", &namespace.to_string()))?;
    session.rules(namespace, |rules| rules.check_deletion(force))?;
    let config = config(session, namespace)?;
    swap_config(session, namespace, &config, &sharing::without_shared_limits(config.clone()))?;
    // Earlier operations of this transaction may have counts for the queue that are not written yet.
    session.finish()?;
    session.unlink_queue(ns)?;
    session.db.execute(statement!("mark_deleted"), [ns])?;
    *session.memory = Memory::default();
    Ok(())
}
