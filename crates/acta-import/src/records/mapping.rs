//! A queue's import mapping, stored so that the next upload is read the same way.

use acta::internal::Records;
use acta::internal::grants::{Right, Scope};
use acta_core::interface::RecordKind;
use acta_core::model::bounded;
use acta_core::{Error, Namespace, Result, Timestamp};
use serde::{Deserialize, Serialize};

use crate::remote::perform;
use crate::{ImportOps, ImportTable, Importer};

const MAPPINGS: Records<ImportMapping> = Records::of(RecordKind::Mapping);
const MAX_TABLES: usize = 100;
const MAX_BYTES: usize = 64 << 10;

/// The import options that depend on the columns of a table, rather than on how one file was saved.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ImportMapping {
    /// Entries of the form `field=Column`.
    #[serde(deserialize_with = "bounded::list::<MAX_BYTES, _, _>")]
    #[schema(required)]
    pub map: Vec<String>,
    /// Columns that are only payload.
    #[serde(deserialize_with = "bounded::list::<MAX_BYTES, _, _>")]
    #[schema(required)]
    pub keep: Vec<String>,
    /// The form of dates.
    #[schema(required)]
    pub date_format: Option<String>,
    /// The zone of times that have none.
    #[schema(required)]
    pub timezone: Option<String>,
    /// The job name of items that have none.
    #[schema(required)]
    pub job_name: Option<String>,
    /// Whether it has key columns, which make keys unique.
    #[schema(required)]
    pub unique: bool,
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

impl Importer {
    /// The mapping that was remembered last.
    pub async fn mapping(&self) -> Result<Option<ImportMapping>> {
        perform(&self.ledger).mapping(self.namespace.clone()).await
    }

    /// The different tables of the imports that were not cancelled, newest first.
    pub async fn earlier_tables(&self) -> Result<Vec<ImportTable>> {
        perform(&self.ledger).tables(self.namespace.clone()).await
    }

    /// Replaces a table's layout by the one that the queue remembers for it, because only an operator may change that.
    pub(super) async fn keep_earlier_layout(&self, table: &mut ImportTable) -> Result<()> {
        let Some(own) = &mut table.layout else { return Ok(()) };
        let mut earlier = self.earlier_tables().await?.into_iter().filter_map(|table| table.layout);
        if let Some(layout) = earlier.find(|layout| layout.start == own.start || layout.header == own.header) {
            *own = layout;
        }
        Ok(())
    }

    /// Keeps a mapping for later imports. Of two concurrent calls, one takes effect.
    pub async fn remember_mapping(&self, mapping: &ImportMapping) -> Result<()> {
        perform(&self.ledger).remember_mapping(self.namespace.clone(), mapping.clone()).await
    }
}

impl ImportOps<'_> {
    pub(crate) async fn mapping(&self, queue: Namespace) -> Result<Option<ImportMapping>> {
        self.rights.require(Right::Add, Scope::Queue(&queue))?;
        Ok(MAPPINGS.get(&self.ledger, &queue.path()).await?.map(|stored| stored.value))
    }

    pub(crate) async fn tables(&self, queue: Namespace) -> Result<Vec<ImportTable>> {
        let imports = self.queue(Right::Add, &queue)?.latest_imports().await?.into_iter();
        let mut tables = Vec::new();
        for table in imports.filter(|import| import.cancelled_at.is_none()).filter_map(|import| import.table) {
            if tables.len() < MAX_TABLES && !tables.contains(&table) {
                tables.push(table);
            }
        }
        Ok(tables)
    }

    /// Whether the caller may store a queue's mapping. A producer may do so only if the queue has none.
    pub async fn may_remember_mapping(&self, queue: &Namespace) -> bool {
        self.rights.may(Right::Operate, Scope::Queue(queue)) || self.mapping(queue.clone()).await == Ok(None)
    }

    pub(crate) async fn remember_mapping(&self, queue: Namespace, mapping: ImportMapping) -> Result<()> {
        if !self.may_remember_mapping(&queue).await {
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
