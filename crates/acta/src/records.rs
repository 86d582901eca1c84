//! Typed access to the ledger's records.

use std::marker::PhantomData;

use acta_core::interface::{Record, RecordKind, RecordQuery};
use acta_core::model::unknown;
use acta_core::{Error, Json, Result, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Ledger;

const PAGE: usize = 1_000;

/// The records of one kind, whose values are `T`.
pub struct Records<T>(RecordKind, PhantomData<fn() -> T>);

/// A record as it was read.
pub struct Stored<T> {
    /// Its key within its kind.
    pub key: String,
    /// What it holds.
    pub value: T,
    /// When maintenance may delete it.
    pub expires_at: Timestamp,
    /// The value to pass as `read` to a write, so that the write fails after a concurrent change.
    pub version: Json,
}

impl<T: Serialize + DeserializeOwned> Records<T> {
    /// The records of this kind.
    pub const fn of(kind: RecordKind) -> Self {
        Self(kind, PhantomData)
    }

    fn decode(record: Record) -> Result<Stored<T>> {
        Ok(Stored { value: record.decode()?, key: record.key, expires_at: record.expires_at, version: record.value })
    }

    /// The record with this key.
    pub async fn get(&self, ledger: &Ledger, key: &str) -> Result<Option<Stored<T>>> {
        ledger.store().records(self.0.name().into(), Some(key.into())).await?.pop().map(Self::decode).transpose()
    }

    /// The first `limit` records whose key starts with `prefix`.
    pub async fn first(&self, ledger: &Ledger, prefix: &str, limit: usize) -> Result<Vec<Stored<T>>> {
        let mut query = RecordQuery::new(self.0, limit);
        query.prefix = prefix.into();
        ledger.store().record_page(query).await?.into_iter().map(Self::decode).collect()
    }

    /// Up to `limit` records from the highest key down, starting after `after`.
    pub async fn last(&self, ledger: &Ledger, after: Option<&str>, limit: usize) -> Result<Vec<Stored<T>>> {
        let mut query = RecordQuery::new(self.0, limit);
        (query.after, query.descending) = (after.map(Into::into), true);
        ledger.store().record_page(query).await?.into_iter().map(Self::decode).collect()
    }

    /// Whether there are more than `count`. It reads at most one.
    pub(crate) async fn exceed(&self, ledger: &Ledger, count: usize) -> Result<bool> {
        let mut query = RecordQuery::new(self.0, 1);
        query.skip = count;
        Ok(!ledger.store().record_page(query).await?.is_empty())
    }

    /// Every record whose key starts with `prefix`, in key order.
    pub async fn all(&self, ledger: &Ledger, prefix: &str) -> Result<Vec<Stored<T>>> {
        let (mut all, mut query) = (Vec::new(), RecordQuery::new(self.0, PAGE));
        query.prefix = prefix.into();
        loop {
            let page = ledger.store().record_page(query.clone()).await?;
            query.after = page.get(PAGE - 1).map(|last| last.key.clone());
            all.extend(page.into_iter().map(Self::decode));
            if query.after.is_none() {
                return all.into_iter().collect();
            }
        }
    }

    pub(crate) async fn values(&self, ledger: &Ledger) -> Result<Vec<T>> {
        Ok(self.all(ledger, "").await?.into_iter().map(|stored| stored.value).collect())
    }

    /// Writes a record if it is unchanged since it was `read` (`None` means absent), and returns whether it wrote.
    /// Fields added by a later release are preserved.
    pub async fn put(
        &self,
        ledger: &Ledger,
        key: &str,
        read: Option<Json>,
        value: &T,
        expires_at: Timestamp,
    ) -> Result<bool> {
        let text = unknown::rewrite(read.as_ref().map(Json::as_str), value);
        let value = Json::trusted(text.map_err(|error| Error::invalid("record", key, error.to_string()))?);
        ledger.store().swap_record(read, Record::new(self.0.name(), key, &value)?.expiring(expires_at)).await
    }

    /// Changes when a record expires, if it is still as it was `read`, and returns whether it did.
    pub(crate) async fn keep_until(&self, ledger: &Ledger, read: &Stored<T>, expires_at: Timestamp) -> Result<bool> {
        let record = Record::new(self.0.name(), &read.key, &read.version)?.expiring(expires_at);
        ledger.store().swap_record(Some(read.version.clone()), record).await
    }

    /// Deletes a record if it is still as it was `read`, and returns whether it did.
    pub async fn remove(&self, ledger: &Ledger, key: &str, read: Json) -> Result<bool> {
        ledger.store().swap_record(Some(read), Record::new(self.0.name(), key, &())?.expiring(Timestamp::MIN)).await
    }

    /// Deletes a record that this process wrote as `value`, unless it has changed.
    pub(crate) async fn withdraw(&self, ledger: &Ledger, key: &str, value: &T) -> Result<bool> {
        self.remove(ledger, key, Record::new(self.0.name(), key, value)?.value).await
    }
}
