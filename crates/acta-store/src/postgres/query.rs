//! Read-only queries.

use std::collections::BTreeMap;

use acta_core::interface::{Found, Overview, QueueFilter};
use acta_core::model::{Queue, Trend, sharing};
use acta_core::{Error, Identity, JobId, Label, Namespace, QueueConfig, Result, Rules, Seeded};

use super::PostgresStore;
use super::codec::{self, get};
use super::connection::capacity::Call;
use super::rows::PgRows;
use super::session::{NamespaceNumber, Session, params, statement};
use super::stats::Figures;
use super::transaction::{now, with_rules};

/// The namespace and the row of the job with this id.
pub(super) fn locate(session: &Session, id: &JobId) -> Result<(Namespace, i64)> {
    let found =
        session.first(statement!("locate"), params![id.row().map(u64::cast_signed) => INT8, id.as_str() => TEXT])?;
    let row = found.ok_or_else(|| Error::not_found("job", id.as_str()))?;
    let queue = get::<&str>(&row, 0)?.parse().map_err(|error| session.unreadable("namespaces", error))?;
    Ok((queue, get(&row, 1)?))
}

impl PostgresStore {
    /// Runs a read-only operation of the rules. Returns `None` if the namespace does not exist.
    pub(super) async fn query<T: Send + 'static>(
        &self,
        namespace: &Namespace,
        operation: impl FnOnce(&mut Rules<'_, PgRows<'_>>) -> Result<T> + Send + 'static,
    ) -> Result<Option<T>> {
        let (clock, namespace) = (self.clock.clone(), namespace.clone());
        self.read_rows(move |session| with_rules(session, clock.as_deref(), &namespace, operation)).await
    }

    /// Runs a read-only operation in a job's namespace.
    pub(super) async fn query_job<T: Send + 'static>(
        &self,
        id: JobId,
        operation: impl FnOnce(&mut Rules<'_, PgRows<'_>>, &JobId) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let clock = self.clock.clone();
        self.read_rows(move |session| {
            let (namespace, _) = locate(session, &id)?;
            let found = with_rules(session, clock.as_deref(), &namespace, |rules| operation(rules, &id))?;
            found.ok_or_else(|| Error::not_found("job", id.as_str()))
        })
        .await
    }

    pub(super) async fn find(&self, id: JobId, without_payload: bool) -> Result<Found> {
        self.read_rows(move |session| {
            let params = params![id.row().map(u64::cast_signed) => INT8, id.as_str() => TEXT, !without_payload => BOOL];
            let row =
                session.last(statement!("job"), params)?.pop().ok_or_else(|| Error::not_found("job", id.as_str()))?;
            let namespace = get::<&str>(&row, codec::NAMESPACE + 1)?.parse();
            let namespace = namespace.map_err(|error| session.unreadable("namespaces", error))?;
            Ok(Found { namespace, job: codec::job(&row, 0)? })
        })
        .await
    }

    pub(super) async fn overview(&self, filter: QueueFilter) -> Result<Overview> {
        let clock = self.clock.clone();
        self.read(move |session| {
            let queues = one_or_all(session, filter.namespace.as_ref())?;
            let (now, mut overview) = (now(session, clock.as_deref())?, Overview::default());
            let mut figures = Figures::read(session, &queues, filter.activity, now)?;
            for (ns, queue) in queues {
                let mut rows = PgRows::new(session, ns, queue, now);
                rows.figures = Some(&mut figures);
                Rules::new(&mut rows, now, &mut Seeded::new(0)).overview(&filter, &mut overview)?;
            }
            Ok(overview)
        })
        .await
    }

    pub(super) async fn trends_of(&self, only: Option<Namespace>, minutes: usize) -> Result<Vec<Trend>> {
        let clock = self.clock.clone();
        self.read(move |session| {
            super::stats::trends(session, one_or_all(session, only.as_ref())?, minutes, now(session, clock.as_deref())?)
        })
        .await
    }

    pub(super) async fn count_handled(&self, queues: &[Namespace]) -> Result<Vec<u64>> {
        let paths: Vec<String> = queues.iter().map(ToString::to_string).collect();
        let rows = self.db.all(None, statement!("handled_counts"), params![paths => TEXT_ARRAY]).await?;
        rows.iter().map(|row| codec::number(row, 0)).collect()
    }

    /// The policies of these queues, with the limits that they share.
    pub(super) async fn policies_of(&self, queues: &[Namespace]) -> Result<Vec<QueueConfig>> {
        let stored = self.stored_policies(queues).await?;
        let owners: Vec<_> = stored.iter().flat_map(sharing::owners).cloned().collect();
        let owned = if owners.is_empty() { Vec::new() } else { self.stored_policies(&owners).await? };
        let owned: BTreeMap<_, _> = owners.into_iter().zip(owned).collect();
        let resolve = |(queue, stored)| sharing::resolve(queue, stored, |owner| Ok(owned[owner].clone()));
        queues.iter().zip(stored).map(resolve).collect()
    }

    async fn stored_policies(&self, queues: &[Namespace]) -> Result<Vec<QueueConfig>> {
        let paths: Vec<String> = queues.iter().map(ToString::to_string).collect();
        let rows = self.look_up(Call::Other, statement!("policies"), "", paths).await?;
        let decode = |text| serde_json::from_str(text).map_err(|error| self.db.unreadable("policy", error));
        rows.iter().map(|row| decode(get(row, 0)?)).collect()
    }

    pub(super) async fn page_of_keys(&self, queue: Namespace, after: String, limit: usize) -> Result<Vec<Label>> {
        self.read_rows(move |session| {
            let (ns, _) = session.namespace(&queue)?.ok_or_else(|| Error::not_found("queue", &queue.to_string()))?;
            let params = params![ns => INT4, after => TEXT, super::rows::most(limit) => INT8];
            let rows = session.last(statement!("keys_after"), params)?;
            rows.iter().map(|row| get::<&str>(row, 0).map(Label::trusted)).collect()
        })
        .await
    }

    pub(super) async fn newest_with_keys(
        &self,
        namespace: &Namespace,
        keys: &[(Label, Option<u64>)],
    ) -> Result<Vec<Option<Identity>>> {
        let (keys, rows): (Vec<_>, Vec<_>) =
            keys.iter().map(|(key, before)| (key.as_str(), before.map(u64::cast_signed))).unzip();
        let params = params![namespace.to_string() => TEXT, keys => TEXT_ARRAY, rows => INT8_ARRAY];
        let found = self.db.all(None, statement!("newest_by_key"), params).await?;
        found.iter().map(|row| get::<Option<&str>>(row, 0)?.map(|_| codec::identity(row, 0)).transpose()).collect()
    }
}

fn one_or_all(session: &Session, only: Option<&Namespace>) -> Result<Vec<(NamespaceNumber, Queue)>> {
    match only.map(|only| session.namespace(only)) {
        None => session.namespaces(),
        Some(Err(Error::CaseDiffers { .. })) => Ok(Vec::new()),
        Some(only) => Ok(Vec::from_iter(only?)),
    }
}
