//! The job names that a queue's workers run, also while those are switched off.

use std::collections::BTreeSet;

use acta_core::interface::RecordKind;
use acta_core::value::sha256;
use acta_core::{Name, Namespace, Result};

use crate::access::grants::Right;
use crate::ops::{BATCH, CallerOps, Queue};
use crate::records::Records;

const KEPT_MS: i64 = 90 * 86_400_000;

/// The jobdefs that workers have started with, by queue and name. A robot may be switched off when a file arrives.
/// The value is the jobdef's current name, which differs from that in the key once it was renamed.
const JOBDEFS: Records<Name> = Records::of(RecordKind::Request);
/// The name that each jobdef file had when a worker last started with it, by queue and file.
const FILES: Records<Name> = Records::of(RecordKind::Request);

impl Queue {
    fn jobdef_key(&self, name: &str) -> String {
        format!("jobdef {} {name}", self.namespace)
    }

    pub(in crate::ops) async fn note_jobdef(&self, name: &Name) -> Result<()> {
        self.keep_name(&JOBDEFS, &self.jobdef_key(name.as_str()), name).await
    }

    async fn keep_name(&self, records: &Records<Name>, key: &str, name: &Name) -> Result<()> {
        let (stored, now) = (records.get(&self.ledger, key).await?, self.ledger.clock().now());
        if stored.as_ref().is_none_or(|stored| stored.value != *name || stored.expires_at < now.plus_ms(KEPT_MS / 2)) {
            records.put(&self.ledger, key, stored.map(|stored| stored.version), name, now.plus_ms(KEPT_MS)).await?;
        }
        Ok(())
    }

    /// Records that a worker starts with the jobdef `name` from `file`, which identifies it across machines. If the file
    /// had another name before, that one no longer counts.
    #[doc(hidden)]
    pub async fn note_jobdef_file(&self, name: &Name, file: &str) -> Result<()> {
        self.ledger.perform().note_jobdef_file(self.namespace.clone(), name.clone(), sha256(file)).await
    }

    /// The names that the queue's workers run, or have run lately.
    #[doc(hidden)]
    pub async fn served_names(&self) -> Result<BTreeSet<Name>> {
        let noted = JOBDEFS.first(&self.ledger, &self.jobdef_key(""), BATCH).await?;
        let mut bound = self.config().await?.jobdefs;
        bound.retain(|name, _| noted.iter().all(|stored| stored.key != self.jobdef_key(name.as_str())));
        let noted = noted.into_iter().map(|stored| stored.value);
        Ok(noted.chain(bound.into_keys()).chain(self.names_of_workers().await?).collect())
    }
}

impl CallerOps<'_> {
    pub(crate) async fn note_jobdef_file(&self, namespace: Namespace, name: Name, digest: String) -> Result<()> {
        let queue = self.queue(Right::Consume, &namespace)?;
        let key = format!("jobdef-file {namespace} {}", Name::new("digest", &digest)?);
        if let Some(old) = FILES.get(&self.ledger, &key).await?.filter(|old| old.value != name) {
            let noted = JOBDEFS.first(&self.ledger, &queue.jobdef_key(""), BATCH).await?;
            let earlier = noted.into_iter().filter(|stored| stored.value == old.value).map(|stored| stored.key);
            for key in earlier.chain([queue.jobdef_key(old.value.as_str())]) {
                queue.keep_name(&JOBDEFS, &key, &name).await?;
            }
        }
        queue.keep_name(&FILES, &key, &name).await
    }
}
