//! The names of the import's options in messages.

use acta_core::value::shell_quote;

use crate::matching::{CHOOSE_STEPS, GIVE_DATE_ORDER, GIVE_DECIMAL_MARK, TAKE_AS_WRITTEN};

/// How the user gives options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Syntax {
    #[default]
    Flags,
    QueryParameters,
}

/// An option, by its flag and its query parameter.
#[derive(Clone, Copy)]
pub(crate) struct Setting(&'static str, &'static str);

pub(crate) const AS_WRITTEN: Setting = Setting("--as-written", "asWritten");
pub(crate) const COLUMNS: Setting = Setting("--columns", "columns");
pub(crate) const DATE_FORMAT: Setting = Setting("--date-format", "dateFormat");
pub(crate) const DECIMAL_MARK: Setting = Setting("--decimal-mark", "decimalMark");
pub(crate) const DELIMITER: Setting = Setting("--delimiter", "delimiter");
pub(crate) const ENCODING: Setting = Setting("--encoding", "encoding");
pub(crate) const HEADER_ROW: Setting = Setting("--header-row", "headerRow");
pub(crate) const JOB_NAME: Setting = Setting("--job-name", "jobName");
pub(crate) const KEEP: Setting = Setting("--keep", "keep");
pub(crate) const LAST_ROW: Setting = Setting("--last-row", "lastRow");
pub(crate) const MAP: Setting = Setting("--map", "map");
pub(crate) const REPLACE_FAILED: Setting = Setting("--replace-failed", "replaceFailed");
pub(crate) const SHEET: Setting = Setting("--sheet", "sheet");
pub(crate) const SKIP_TOTALS: Setting = Setting("--skip-totals", "skipTotals");
pub(crate) const TIMEZONE: Setting = Setting("--timezone", "timezone");

impl Syntax {
    pub(crate) fn name(self, Setting(flag, parameter): Setting) -> String {
        match self {
            Self::Flags => flag.into(),
            Self::QueryParameters => format!("`{parameter}`"),
        }
    }

    /// An option with a value, ready to paste.
    pub(crate) fn with(self, Setting(flag, parameter): Setting, value: &str) -> String {
        match self {
            Self::Flags => format!("{flag} {}", value.split('=').map(shell_quote).collect::<Vec<_>>().join("=")),
            Self::QueryParameters => {
                let value: String = form_urlencoded::byte_serialize(value.as_bytes()).collect();
                format!("`{parameter}={}`", value.replace("%3D", "="))
            }
        }
    }

    pub(crate) fn as_csv(self) -> &'static str {
        match self {
            Self::Flags => "set --format csv",
            Self::QueryParameters => "send Content-Type: text/csv",
        }
    }
}

/// A warning or a reason for skipping a row, with the options that its remedies need.
pub fn with_advice(mut message: String, syntax: Syntax) -> String {
    for (remedy, option) in
        [(TAKE_AS_WRITTEN, AS_WRITTEN), (GIVE_DATE_ORDER, DATE_FORMAT), (GIVE_DECIMAL_MARK, DECIMAL_MARK)]
    {
        message = message.replace(remedy, &format!("{remedy} with {}", syntax.name(option)));
    }
    let options = match syntax {
        Syntax::Flags => "--keep-steps, --from-step NAME or --start-over",
        Syntax::QueryParameters => "`keepSteps` or `fromStep`",
    };
    message.replace(CHOOSE_STEPS, &format!("{CHOOSE_STEPS} with {options}"))
}
