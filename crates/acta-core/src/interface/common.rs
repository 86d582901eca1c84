//! The state of a ledger that belongs to no single queue.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::interface::{Openness, Record};
use crate::model::{Definition, QueueConfig};
use crate::value::{Error, Format, Name, Namespace, Result, Timestamp};

/// The data that all queues of a ledger share. Every operation clones it, so its larger parts are in an `Arc`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Common {
    /// The last number that was used as a row number or a position.
    pub last_number: u64,
    /// Every job name that has been used, keyed by its lower-case form.
    names: Arc<BTreeMap<String, Name>>,
    pub(crate) definitions: Arc<BTreeMap<Name, Definition>>,
    /// Whether the ledger accepts writes.
    pub openness: Openness,
    /// Which releases may use the ledger.
    pub format: Format,
    /// The stored policies of the queues that have one. A shared limit's quota is only in its owner's policy.
    pub policies: BTreeMap<Namespace, QueueConfig>,
    /// The state of rate limits, by queue and limit key.
    pub throttles: BTreeMap<Namespace, BTreeMap<String, crate::model::Throttle>>,
    /// The records, by kind and key.
    records: Arc<BTreeMap<(String, String), Record>>,
}

impl Common {
    /// All records, by kind and key.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        self.records.values()
    }

    pub(crate) fn record(&self, kind: &str, key: &str) -> Option<&Record> {
        self.records.get(&(kind.into(), key.into()))
    }

    /// A queue's policy, with the limits that it shares.
    pub(crate) fn policy_of(&self, queue: &Namespace) -> Result<QueueConfig> {
        let stored = |queue: &Namespace| self.policies.get(queue).cloned().unwrap_or_default();
        crate::model::sharing::resolve(queue, stored(queue), |owner| Ok(stored(owner)))
    }

    /// Adds or replaces a record.
    pub fn put_record(&mut self, record: Record) {
        Arc::make_mut(&mut self.records).insert((record.kind.clone(), record.key.clone()), record);
    }

    pub(crate) fn remove_expired_records(&mut self, now: Timestamp) {
        Arc::make_mut(&mut self.records).retain(|_, record| record.expires_at > now);
    }

    /// Registers a job definition.
    pub fn define(&mut self, definition: Definition) -> Result<()> {
        self.check_name(&definition.name)?;
        self.add_name(&definition.name);
        Arc::make_mut(&mut self.definitions).insert(definition.name.clone(), definition);
        Ok(())
    }

    /// Every job name that has been used.
    pub fn names(&self) -> impl Iterator<Item = &Name> {
        self.names.values()
    }

    /// The definitions that were registered.
    pub fn definitions(&self) -> impl Iterator<Item = &Definition> {
        self.definitions.values()
    }

    /// Records that a name is in use.
    pub fn add_name(&mut self, name: &Name) {
        Arc::make_mut(&mut self.names).insert(name.as_str().to_ascii_lowercase(), name.clone());
    }

    pub(crate) fn check_name(&self, name: &Name) -> Result<()> {
        match self.names.get(&name.as_str().to_ascii_lowercase()) {
            Some(existing) if existing != name => {
                Err(Error::CaseDiffers { what: "name", given: name.to_string(), existing: existing.to_string() })
            }
            _ => Ok(()),
        }
    }
}
