//! The filter flags of the job commands.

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
        Ok(Filter {
            queue: queue.namespace()?.map(|queue| queue.to_string()),
            status,
            key,
            lane,
            name: job_name,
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
