//! Which releases may use a ledger.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::value::{Error, Result};

/// The format of a ledger's data, and the oldest format whose releases may still use it.
///
/// Formats are numbered alike on every provider: 1 is release 0.1.0 and 2 is 0.1.1. The number rises with every change
/// of what is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Format {
    /// The format that the ledger has been migrated to.
    pub version: u32,
    /// The oldest format that the ledger admits.
    pub oldest: u32,
}

/// The format of a new ledger.
impl Default for Format {
    fn default() -> Self {
        Self::of(Self::CURRENT, Self::CURRENT)
    }
}

impl Format {
    /// The format of this release.
    pub const CURRENT: u32 = 26;
    /// This release's format, and the oldest format that can run alongside it. A migration stops admitting older ones.
    #[doc(hidden)]
    pub const RELEASE: Self = Self::of(Self::CURRENT, 19);
    /// The format assumed for ledgers of release 0.1, which record none.
    #[doc(hidden)]
    pub const UNRECORDED: Self = Self::of(2, 1);

    /// A format as a store has recorded it.
    pub const fn of(version: u32, oldest: u32) -> Self {
        Self { version, oldest }
    }

    fn raised_to(self, other: Self) -> Self {
        Self::of(self.version.max(other.version), self.oldest.max(other.oldest))
    }

    /// Whether releases of this format can keep working while `release` migrates the ledger.
    #[doc(hidden)]
    pub fn can_run_beside(self, release: Self) -> bool {
        self.version >= release.oldest
    }

    /// The format after a migration by `release`. A migration that stops the older releases also finalizes the ledger.
    #[doc(hidden)]
    #[must_use]
    pub fn migrated_by(self, release: Self) -> Self {
        self.raised_to(if self.can_run_beside(release) { release } else { Self::of(release.version, release.version) })
    }

    /// The format after this release has finalized the ledger.
    #[doc(hidden)]
    #[must_use]
    pub fn finalized(self) -> Self {
        self.raised_to(Self::default())
    }

    /// Whether a later release has migrated the ledger, which may then hold data that this one does not know.
    pub fn is_newer(self) -> bool {
        self.version > Self::CURRENT
    }

    /// Fails unless this release may use the ledger. `place` names the ledger in the error.
    pub fn check_admitted(self, place: impl fmt::Display) -> Result<()> {
        if self.oldest <= Self::CURRENT { Ok(()) } else { Err(Error::not_admitted(place.to_string(), self.oldest)) }
    }

    /// Whether the ledger admits only releases that can run beside this one.
    #[doc(hidden)]
    pub fn is_migrated(self) -> bool {
        self.oldest >= Self::RELEASE.oldest
    }

    /// Fails if the ledger still admits a release that cannot run beside this one.
    #[doc(hidden)]
    pub fn check_migrated(self, place: impl fmt::Display) -> Result<()> {
        if self.is_migrated() {
            return Ok(());
        }
        Err(Error::Unreadable {
            place: place.to_string(),
            why: format!("it admits releases of format {}; run `orchestrator migrate` to upgrade it", self.oldest),
        })
    }

    /// Whether release 0.5 may still use the ledger. It knows neither streams nor forks, nor SQLite's index of metadata.
    #[doc(hidden)]
    pub fn admits_previous_release(self) -> bool {
        self.oldest < 26
    }

    /// Refuses a stream while release 0.5 may use the ledger. It would neither reset a stream nor delete it with its job.
    #[doc(hidden)]
    pub fn check_streams(self) -> Result<()> {
        self.check_finalized("a job cannot emit events", "would leave them behind")
    }

    /// Refuses a fork while release 0.5 may use the ledger.
    #[doc(hidden)]
    pub fn check_forks(self) -> Result<()> {
        self.check_finalized("a job cannot be forked", "would cancel the original's children with the fork")
    }

    fn check_finalized(self, refusal: &str, danger: &str) -> Result<()> {
        if !self.admits_previous_release() {
            return Ok(());
        }
        Err(Error::conflict(format!(
            "{refusal} while the ledger admits an older release, which {danger}; run `orchestrator migrate --finalize`"
        )))
    }

    /// Refuses an `operation` that would lose data written by a later release.
    pub(crate) fn check_known(self, operation: &str, place: impl fmt::Display) -> Result<()> {
        if !self.is_newer() {
            return Ok(());
        }
        Err(Error::conflict(format!(
            "{place} has format {}, and {operation} by this release (format {}) could lose data; use the newer release",
            self.version,
            Self::CURRENT
        )))
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "format {}, which admits releases of format {} and later", self.version, self.oldest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u32 = Format::CURRENT;

    #[test]
    fn a_release_is_admitted_until_the_oldest_format_passes_it() {
        for format in [Format::UNRECORDED, Format::default(), Format::of(NOW + 2, NOW)] {
            assert_eq!(format.check_admitted("here"), Ok(()));
        }
        let error = Format::of(NOW + 1, NOW + 1).check_admitted("here").unwrap_err();
        assert!(error.is_not_admitted() && error.is_permanent() && !error.is_job_specific(), "{error}");
    }

    #[test]
    fn a_migration_keeps_the_previous_release_admitted_and_lowers_nothing() {
        let release = Format::of(6, 5);
        for (before, after) in
            [((5, 4), (6, 5)), ((5, 5), (6, 5)), ((6, 6), (6, 6)), ((7, 6), (7, 6)), ((4, 4), (6, 6))]
        {
            assert_eq!(Format::of(before.0, before.1).migrated_by(release), Format::of(after.0, after.1));
        }
    }

    #[test]
    fn a_ledger_that_admits_the_release_before_last_needs_a_migration() {
        for old in [Format::UNRECORDED, Format::of(16, 16), Format::of(19, 16)] {
            assert!(old.check_migrated("here").unwrap_err().to_string().contains("orchestrator migrate"));
            assert_eq!(old.migrated_by(Format::RELEASE).check_migrated("here"), Ok(()));
        }
        assert_eq!(Format::of(19, 19).check_migrated("here"), Ok(()));
    }
}
