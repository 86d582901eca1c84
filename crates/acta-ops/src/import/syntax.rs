//! The names of the import's options in messages.

use acta_core::name::shell_quote;

/// How the user gives options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Syntax {
    #[default]
    Flags,
    QueryParameters,
}

/// An option, by its flag and its query parameter.
#[derive(Clone, Copy)]
pub(super) struct Setting(&'static str, &'static str);

pub(super) const AS_WRITTEN: Setting = Setting("--as-written", "asWritten");
pub(super) const COLUMNS: Setting = Setting("--columns", "columns");
pub(super) const DATE_FORMAT: Setting = Setting("--date-format", "dateFormat");
pub(super) const DECIMAL_MARK: Setting = Setting("--decimal-mark", "decimalMark");
pub(super) const DELIMITER: Setting = Setting("--delimiter", "delimiter");
pub(super) const ENCODING: Setting = Setting("--encoding", "encoding");
pub(super) const HEADER_ROW: Setting = Setting("--header-row", "headerRow");
pub(super) const JOB_NAME: Setting = Setting("--job-name", "jobName");
pub(super) const KEEP: Setting = Setting("--keep", "keep");
pub(super) const MAP: Setting = Setting("--map", "map");
pub(super) const REPLACE_FAILED: Setting = Setting("--replace-failed", "replaceFailed");
pub(super) const SHEET: Setting = Setting("--sheet", "sheet");
pub(super) const SKIP_TOTALS: Setting = Setting("--skip-totals", "skipTotals");
pub(super) const TIMEZONE: Setting = Setting("--timezone", "timezone");

impl Syntax {
    pub(super) fn name(self, Setting(flag, parameter): Setting) -> String {
        match self {
            Self::Flags => flag.into(),
            Self::QueryParameters => format!("`{parameter}`"),
        }
    }

    /// An option with a value, ready to paste.
    pub(super) fn with(self, Setting(flag, parameter): Setting, value: &str) -> String {
        match self {
            Self::Flags => format!("{flag} {}", value.split('=').map(shell_quote).collect::<Vec<_>>().join("=")),
            Self::QueryParameters => {
                let value: String = form_urlencoded::byte_serialize(value.as_bytes()).collect();
                format!("`{parameter}={}`", value.replace("%3D", "="))
            }
        }
    }

    pub(super) fn as_csv(self) -> &'static str {
        match self {
            Self::Flags => "set --format csv",
            Self::QueryParameters => "send Content-Type: text/csv",
        }
    }
}
