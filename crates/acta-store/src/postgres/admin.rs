//! Operator actions, definitions, queue settings, the deletion of queues and the end of an upgrade.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use acta_core::interface::{Amendment, Amendments, Hold, Operated};
use acta_core::model::sharing::{Change, Plan};
use acta_core::model::{Queue, join_config, sharing, split_config, unknown};
use acta_core::{Clock, Definition, Error, Format, Namespace, QueueConfig, Result, Rules, SystemClock};

use super::PostgresStore;
use super::codec::{self, get};
use super::connection::Param;
use super::connection::capacity::Call;
use super::migrate::raise_format;
use super::rows::PgRows;
use super::session::{NamespaceNumber, Session, definition, params, statement};
use super::transaction::{ROW_BY_ROW, existing, with_context, with_rules};
use crate::bulk;

/// Counts attempts to lock the whole ledger. All writers, even heartbeats, queue behind such a request, so it waits in
/// several attempts whose timeouts grow until they outlast ordinary transactions.
#[derive(Default)]
pub(super) struct Attempts(AtomicU32);

impl Attempts {
    fn bound_next(&self, session: &Session) {
        session.command(format!("SET LOCAL lock_timeout = {}", 500 << self.0.fetch_add(1, Ordering::Relaxed).min(2)));
    }
}

impl PostgresStore {
    pub(super) async fn amend_jobs(&self, amendments: &Amendments) -> Result<Vec<Result<Operated>>> {
        /// How many jobs one transaction locks, with their keys and lanes.
        const MAX_LOCKED: usize = 250;
        bulk::in_parts(amendments, MAX_LOCKED, |part| self.amend_part(Arc::new(part))).await
    }

    async fn amend_part(&self, part: Arc<Amendments>) -> Result<Vec<Result<Operated>>> {
        loop {
            let (work, clock) = (Arc::clone(&part), self.clock.clone());
            if let Some(done) = self.write(move |session| amend(session, clock.as_deref(), &work)).await? {
                self.notifier.notify(&part.namespace);
                return Ok(done);
            }
        }
    }

    pub(super) async fn hold_or_resume(&self, hold: Hold) -> Result<()> {
        let clock = self.clock.clone();
        self.write(move |session| {
            session.defer(statement!("begin"), &[])?;
            let (ns, _) = existing(&hold.namespace, session.namespace(&hold.namespace)?)?;
            if let Some(lane) = &hold.lane {
                let params = params![ns => INT4, lane.as_str() => TEXT];
                // A missing row cannot be locked, and a concurrent enqueue could create it before the rules read it.
                let statement = if hold.paused { statement!("add_lane") } else { statement!("hold_lane") };
                if session.all(statement, params)?.is_empty() {
                    hold.check()?;
                    return Err(Error::not_found("lane", lane.as_str()));
                }
                session.all(statement!("hold_head"), params)?;
            }
            let done = with_rules(session, clock.as_deref(), &hold.namespace, |rules| rules.hold(&hold))?;
            existing(&hold.namespace, done)
        })
        .await
    }

    pub(super) async fn define_one(&self, wanted: Definition) -> Result<()> {
        // Every worker registers all its definitions as it starts, and most have not changed.
        let row = self.look_up_one(Call::Other, statement!("definitions"), "", wanted.name.to_string()).await?;
        if get(&row, 1)? && definition(self.db.place(), &row).is_ok_and(|(_, stored)| stored.as_ref() == Some(&wanted))
        {
            return Ok(());
        }
        self.write(move |session| {
            session.defer(statement!("begin"), &[])?;
            session.define(&wanted)
        })
        .await
    }
}

/// Whether the amendment may write the deduplication key of its job.
fn writes_key(amendment: &Amendment) -> bool {
    use Amendment::{Erase, FinishWithdrawal, Withdraw};
    amendment.payload().is_some() || amendment.is_restart() || matches!(amendment, Erase | Withdraw | FinishWithdrawal)
}

/// Returns `None` if the transaction only attached pending jobs to the lanes; call again.
fn amend(session: &Session, clock: Option<&dyn Clock>, part: &Amendments) -> Result<Option<Vec<Result<Operated>>>> {
    let (namespace, given) = (&part.namespace, clock.map(|clock| clock.now().as_millis()));
    let (rows, ids): (Vec<_>, Vec<_>) =
        part.jobs.iter().map(|(id, _)| (id.row().map(u64::cast_signed), id.as_str())).unzip();
    let (path, writes_keys) = (namespace.to_string(), part.any(writes_key));
    let new_keys: Vec<_> = part.jobs.iter().filter_map(|(_, amendment)| Some(amendment.key()?.as_str())).collect();
    let jobs: &[Param<'_>] = params![
        path => TEXT, rows => INT8_ARRAY, ids => TEXT_ARRAY, writes_keys => BOOL, given => INT8, new_keys => TEXT_ARRAY,
    ];
    session.command(ROW_BY_ROW);
    let [locked, mut context] =
        session.together([(statement!("hold_jobs"), jobs), (statement!("context"), &jobs[..1])])?;
    let (locked, context) = (&locked[0], existing(namespace, context.pop())?);
    let ns: NamespaceNumber = get(&context, 0)?;
    let mut done = None;
    if get(locked, 0)? {
        if part.any(|amendment| matches!(amendment, Amendment::ReleaseUnstarted { .. })) {
            // After the jobs, as in a settle that also claims.
            super::limits::lock(session, ns, namespace)?;
        }
        let act = |rules: &mut Rules<'_, PgRows<'_>>| bulk::apply(part, rules, clock.unwrap_or(&SystemClock));
        done = with_context(session, clock, namespace, Some(context), act)?;
    }
    session.defer(statement!("let_go"), &jobs[..3])?;
    if !new_keys.is_empty() || part.any(|amendment| *amendment == Amendment::Erase) {
        let (keys, lanes): (Option<Vec<&str>>, Option<Vec<&str>>) = (get(locked, 1)?, get(locked, 2)?);
        let keys = [keys.unwrap_or_default(), new_keys].concat();
        session.defer(statement!("let_go_of_named"), params![ns => INT4, keys => TEXT_ARRAY, lanes => TEXT_ARRAY])?;
    }
    Ok(done)
}

pub(super) fn config(session: &Session, namespace: &Namespace) -> Result<QueueConfig> {
    sharing::resolve(namespace, stored_config(session, namespace)?, |owner| session.policy(owner))
}

pub(super) fn stored_config(session: &Session, namespace: &Namespace) -> Result<QueueConfig> {
    let context = session.first(statement!("context"), params![namespace.to_string() => TEXT])?;
    let Some(context) = context else { return Ok(QueueConfig::default()) };
    let (_, queue) = session.queue_named(namespace, &context)?;
    Ok(join_config(&queue.settings, session.decode_policy(get(&context, 5)?)?))
}

pub(super) fn swap_config(
    session: &Session,
    (attempts, clock): (&Attempts, Option<&dyn Clock>),
    namespace: &Namespace,
    expected: &QueueConfig,
    new: &QueueConfig,
) -> Result<bool> {
    let plan = sharing::plan(namespace, (expected, new), &mut |other| config(session, other))?;
    for Change { queue, before, after, .. } in &plan.changes {
        if !before.limits.is_empty() && !after.is_partitioned_like(before) {
            // Wait for applications' transactions before locking out claims, so that workers go on meanwhile.
            session.all(statement!("lock_limits"), params![queue.to_string() => TEXT])?;
        }
    }
    if !plan.regroupings.is_empty() || plan.changes.iter().any(affects_writes) {
        attempts.bound_next(session);
        session.all(statement!("lock_out_claims"), &[])?;
    }
    session.defer(statement!("begin"), &[])?;
    session.command("SAVEPOINT plan");
    for change in &plan.changes {
        let (ns, _) = session.ensure_namespace(&change.queue)?;
        session.all(statement!("lock_namespace"), params![ns => INT4])?;
    }
    for change in &plan.changes {
        if config(session, &change.queue)? != change.before {
            session.command("ROLLBACK TO plan");
            return Ok(false);
        }
    }
    carry_out(session, clock, namespace, plan).map(|()| true)
}

/// Whether a change must wait for writes in progress, which may park, hold or keep jobs by the old settings.
fn affects_writes(Change { before, after, .. }: &Change) -> bool {
    !after.is_partitioned_like(before)
        || after.on_lane_failure != before.on_lane_failure
        || (after.retention, after.success_retention) != (before.retention, before.success_retention)
}

fn carry_out(session: &Session, clock: Option<&dyn Clock>, namespace: &Namespace, plan: Plan) -> Result<()> {
    for Change { queue, before, after, stored } in plan.changes {
        let (ns, _) = write_config(session, &queue, stored)?;
        if after.on_lane_failure != before.on_lane_failure {
            session.execute(statement!("notify_held_waiters"), params![ns => INT4])?;
        }
        if !after.is_partitioned_like(&before) {
            session.execute(statement!("recount_slots"), params![ns => INT4])?;
            session.all(statement!("unpark"), params![ns => INT4])?;
        }
    }
    if !plan.regroupings.is_empty() {
        with_rules(session, clock, namespace, |rules| rules.gather_usage(&plan.regroupings))?;
    }
    Ok(())
}

pub(super) fn write_config(
    session: &Session,
    namespace: &Namespace,
    config: QueueConfig,
) -> Result<(NamespaceNumber, Queue)> {
    let (settings, policy) = split_config(config);
    let (ns, queue) = session.configure(namespace, &settings)?;
    let stored = session.one(statement!("policy"), params![namespace.to_string() => TEXT])?;
    let text =
        unknown::rewrite(Some(get(&stored, 0)?), &policy).map_err(|error| session.unreadable("policy", error))?;
    session.execute(statement!("save_policy"), params![ns => INT4, text => TEXT])?;
    Ok((ns, queue))
}

/// Finalizes the format. It waits for writes in progress, so that no write of an older release commits afterwards.
pub(super) fn finalize(session: &Session, attempts: &Attempts) -> Result<()> {
    attempts.bound_next(session);
    session.all(statement!("exclude_own_writers"), &[])?;
    session.defer(statement!("begin"), &[])?;
    let Format { version, oldest, .. } = codec::format(&session.one(statement!("format"), &[])?)?.finalized();
    session.command(raise_format(version, oldest));
    Ok(())
}

/// Hides the queue, and frees its name. `acta._purge` deletes its data.
pub(super) fn delete_queue(
    session: &Session,
    (attempts, clock): (&Attempts, Option<&dyn Clock>),
    namespace: &Namespace,
    force: bool,
) -> Result<()> {
    // Exclude all writers: an enqueue in progress would otherwise leave jobs without a queue.
    attempts.bound_next(session);
    session.all(statement!("close"), &[])?;
    session.defer(statement!("begin"), &[])?;
    let (ns, _) = session.namespace(namespace)?.ok_or_else(|| Error::not_found("queue", &namespace.to_string()))?;
    with_rules(session, None, namespace, |rules| rules.check_deletion(force))?;
    let before = config(session, namespace)?;
    let after = sharing::without_shared_limits(before.clone());
    let plan = sharing::plan(namespace, (&before, &after), &mut |other| config(session, other))?;
    carry_out(session, clock, namespace, plan)?;
    session.all(statement!("unlink_queue"), params![ns => INT4])?;
    session.execute(statement!("mark_deleted"), params![ns => INT4]).map(drop)
}
