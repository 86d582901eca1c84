//! The limits and checks that the items of every format share.

use std::fmt::Display;

use acta_core::model::{MAX_EDGES, MAX_ENQUEUED};
use acta_core::{Family, Timestamp};
use acta_ops::items::NewItem;

use super::columns::times_of;
use super::imported::Imported;
use super::report;
use crate::file::cells::notation::Notation;
use crate::file::errors::{Fault, Result, warn};
use crate::file::options::Options;
use crate::file::questions::Choices;
use crate::file::reading::MAX_TOTAL_BYTES;
use crate::file::syntax::KEEP;

/// Checks items and collects them.
pub(crate) struct Collector<'o> {
    pub(crate) options: &'o Options,
    pub(crate) family: Family,
    pub(crate) now: Timestamp,
    pub(crate) notation: Notation<'o>,
    /// The delimiter, if the file is CSV.
    pub(crate) delimiter: Option<u8>,
    bytes: usize,
    dependencies: usize,
    pub(crate) imported: Imported,
}

impl<'o> Collector<'o> {
    pub(crate) fn new(options: &'o Options, family: Family, now: Timestamp) -> Result<Self> {
        let (notation, imported) = (
            Notation::new(options)?,
            Imported { choices: Choices::new(options)?, syntax: options.syntax, ..Imported::default() },
        );
        Ok(Self { options, family, now, notation, delimiter: None, bytes: 0, dependencies: 0, imported })
    }

    pub(super) fn push(&mut self, mut item: NewItem) -> Result<(), Fault> {
        if self.imported.jobs.len() == MAX_ENQUEUED {
            return Err(
                format!("item {} is past the limit of {MAX_ENQUEUED} items; split the file", MAX_ENQUEUED + 1).into()
            );
        }
        for (field, column, text) in times_of(&mut item) {
            *text = self.notation.dates.resolve(column, text).map_err(|why| Fault {
                cause: format!("{field} {why}"),
                message: format!(
                    "{}; {} leaves a column as business data",
                    acta_core::Error::invalid(field, text, why),
                    self.options.syntax.with(KEEP, "COLUMN")
                ),
            })?;
        }
        let item = item.or(&self.options.defaults);
        let job = item.into_job(self.now).map_err(|error| error.to_string())?;
        job.check(self.family, None).map_err(|error| error.to_string())?;
        // A correction is checked later, after its respelt cells have been restored to the stored values.
        if let Some(schema) =
            self.options.schema.as_ref().filter(|_| !self.options.replaces_failed && !self.options.encrypts)
            && let Some(why) = schema.misfit(&job.payload)
        {
            let (message, members) = (format!("the payload {why}"), schema.wrong_members(&job.payload));
            return Err(if members.is_empty() { message.into() } else { Fault { message, cause: members.join("\n") } });
        }
        self.bytes += job.payload.as_str().len();
        if self.bytes > MAX_TOTAL_BYTES {
            return Err(format!("the payloads exceed {} MiB in total; split the file", MAX_TOTAL_BYTES >> 20).into());
        }
        self.dependencies += job.attributes.after.len();
        if self.dependencies > MAX_EDGES {
            return Err(format!("the items have more than {MAX_EDGES} dependencies in total; split the file").into());
        }
        self.imported.jobs.push(job);
        Ok(())
    }

    pub(super) fn push_reported(&mut self, (item, origin): report::Reported) -> Result<(), Fault> {
        if self.imported.origins.is_empty() {
            self.imported.notes.push("this is a report: each row gives its payload, key, lane and job name".into());
        }
        self.imported.origins.resize(self.imported.jobs.len(), None);
        self.push(item).map(|()| self.imported.origins.push(origin))
    }

    pub(crate) fn link_copies(&mut self) {
        report::link_copies(&mut self.imported);
    }

    pub(crate) fn warn(&mut self, warning: impl Display) {
        warn(&mut self.imported.warnings, warning);
    }
}
