//! Queue policies and the deletion of queues.

use acta_core::{Error, Namespace, QueuePolicy, Result};

use super::act::with_rules;
use super::session::{Session, params, statement};

pub(super) fn swap_policy(
    session: &Session,
    namespace: &Namespace,
    expected: &QueuePolicy,
    policy: &QueuePolicy,
) -> Result<bool> {
    let (ns, _) = session.ensure_namespace(namespace)?;
    let json = |policy| serde_json::to_string(policy).map_err(|error| session.unreadable("policy", error));
    Ok(session
        .execute(statement!("swap_policy"), params![ns => INT4, json(expected)? => TEXT, json(policy)? => TEXT])?
        > 0)
}

pub(super) fn delete_queue(session: &Session, namespace: &Namespace, force: bool) -> Result<()> {
    // Exclude all writers: an enqueue in progress would otherwise leave jobs without a queue. They wait while this
    // waits, hence the timeout.
    session.command("SET LOCAL lock_timeout = '2s'")?;
    session.all(statement!("close"), &[])?;
    session.all(statement!("begin"), &[])?;
    let (ns, _) = session.namespace(namespace)?.ok_or_else(|| Error::not_found("queue", &namespace.to_string()))?;
    with_rules(session, None, namespace, |rules| rules.check_deletion(force))?;
    session.all(statement!("delete_queue_jobs"), params![ns => INT4])?;
    for table in [
        "events",
        "foreign_members",
        "keys",
        "lanes",
        "lines",
        "waves",
        "changes",
        "counts",
        "minutes",
        "workers",
        "namespaces",
    ] {
        session.execute(&format!("DELETE FROM acta.{table} WHERE ns = $1"), params![ns => INT4])?;
    }
    Ok(())
}
