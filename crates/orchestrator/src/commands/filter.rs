//! The filter flags of the job commands.

use std::collections::BTreeMap;

use acta_core::Error;
use acta_core::interface::JobQuery;
use acta_ops::filter::Filter;
use anyhow::Result;

use crate::args::FilterArgs;
use crate::settings::Settings;

impl FilterArgs {
    pub(crate) fn conditions(&self) -> Result<Filter> {
        let Self {
            queue,
            status,
            lane,
            key,
            since,
            until,
            job_name,
            metadata,
            no_children,
            search,
            finished_since,
            finished_until,
            timezone,
            code,
            group,
            import,
            handled,
            cancelled,
        } = self.clone();
        let mut entries = BTreeMap::new();
        for (key, value) in metadata {
            if entries.insert(key.clone(), value).is_some() {
                return Err(
                    Error::invalid("metadata", &key, "is given twice, but a job has one value for each key").into()
                );
            }
        }
        Ok(Filter {
            queue: queue.namespace()?.map(|queue| queue.to_string()),
            status,
            key,
            lane,
            name: job_name,
            metadata: (!entries.is_empty()).then(|| serde_json::json!(entries).to_string()),
            children: no_children.then_some(false),
            since,
            until,
            q: search,
            finished_since,
            finished_until,
            code,
            group,
            import,
            handled,
            cancelled,
            timezone,
        })
    }

    pub(crate) fn filter(&self, settings: &Settings, limit: usize) -> Result<JobQuery> {
        Ok(self.conditions()?.query(settings.now(), limit)?)
    }
}
