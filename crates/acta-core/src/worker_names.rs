//! Which job names a worker runs.
//!
//! A worker's id ends with a digest of its names. The names themselves are stored once, in a record under that digest.

use crate::store::Record;
use crate::{Label, Name, Result, Store};

const KIND: &str = "worker-names";

/// The last 16 characters of the id of a worker that runs `names`.
pub fn digest(names: &[Name]) -> String {
    format!("{:016x}", crate::rules::digest(&crate::Json::trusted(serde_json::json!(names).to_string())))
}

/// Stores the names, unless they are known.
pub async fn register(store: &dyn Store, names: &[Name]) -> Result<()> {
    store.swap_record(None, Record::new(KIND, &digest(names), &names)?).await.map(drop)
}

/// The names that a worker runs, if it registered any.
pub async fn of(store: &dyn Store, worker: &Label) -> Result<Option<Vec<Name>>> {
    let digest = worker.as_str().get(worker.as_str().len().saturating_sub(16)..).unwrap_or_default();
    store.records(KIND.into(), Some(digest.into())).await?.first().map(Record::decode).transpose()
}
