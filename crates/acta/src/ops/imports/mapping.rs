//! A queue's import mapping, stored so that the next upload is read the same way.

use acta_core::interface::RecordKind;
use acta_core::model::bounded;
use acta_core::{Error, Namespace, Result, Timestamp};
use serde::{Deserialize, Serialize};

use crate::access::grants::{Right, Scope};
use crate::ops::{CallerOps, Queue};
use crate::records::Records;

const MAPPINGS: Records<ImportMapping> = Records::of(RecordKind::Mapping);
const MAX_BYTES: usize = 64 << 10;

/// The import options that depend on the columns of a table, rather than on how one file was saved.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct ImportMapping {
    /// Entries of the form `field=Column`.
    #[serde(deserialize_with = "bounded::list::<MAX_BYTES, _, _>")]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub map: Vec<String>,
    /// Columns that are only payload.
    #[serde(deserialize_with = "bounded::list::<MAX_BYTES, _, _>")]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub keep: Vec<String>,
    /// The form of dates.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub date_format: Option<String>,
    /// The zone of times that have none.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub timezone: Option<String>,
    /// The job name of items that have none.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub job_name: Option<String>,
    /// Skip items whose key is taken.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub unique: bool,
    /// Leave out the rows that are totals.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skip_totals: bool,
}

impl ImportMapping {
    /// The column that sets a field, such as `key`.
    pub fn column_of(&self, field: &str) -> Option<&str> {
        self.columns_of(field).first().copied()
    }

    /// Like [`ImportMapping::column_of`], with all the columns of a key.
    pub fn columns_of(&self, field: &str) -> Vec<&str> {
        let entries = self.map.iter().filter_map(|entry| entry.split_once('='));
        entries.filter(|(name, _)| name.trim().eq_ignore_ascii_case(field)).map(|(_, column)| column).collect()
    }
}

impl Queue {
    /// The mapping that was remembered last.
    pub async fn mapping(&self) -> Result<Option<ImportMapping>> {
        self.ledger.perform().mapping(self.namespace.clone()).await
    }

    /// Keeps a mapping for later imports. Of two concurrent calls, one takes effect.
    pub async fn remember_mapping(&self, mapping: &ImportMapping) -> Result<()> {
        self.ledger.perform().remember_mapping(self.namespace.clone(), mapping.clone()).await
    }

    pub(crate) async fn forget_mapping(&self) -> Result<()> {
        if let Some(stored) = MAPPINGS.get(&self.ledger, &self.namespace.path()).await? {
            MAPPINGS.remove(&self.ledger, &stored.key, stored.version).await?;
        }
        Ok(())
    }
}

impl CallerOps<'_> {
    pub(crate) async fn mapping(&self, queue: Namespace) -> Result<Option<ImportMapping>> {
        self.rights.require(Right::Add, Scope::Queue(&queue))?;
        Ok(MAPPINGS.get(&self.ledger, &queue.path()).await?.map(|stored| stored.value))
    }

    pub(crate) async fn remember_mapping(&self, queue: Namespace, mapping: ImportMapping) -> Result<()> {
        if !self.rights.may_remember_mapping(&self.ledger.queue_at(&queue)).await {
            self.rights.require(Right::Operate, Scope::Queue(&queue))?;
        }
        if serde_json::json!(mapping).to_string().len() > MAX_BYTES {
            return Err(Error::invalid(
                "mapping",
                "",
                format!("has more than {MAX_BYTES} bytes, and is not remembered"),
            ));
        }
        let key = queue.path();
        let read = MAPPINGS.get(&self.ledger, &key).await?.map(|stored| stored.version);
        MAPPINGS.put(&self.ledger, &key, read, &mapping, Timestamp::MAX).await.map(drop)
    }
}
