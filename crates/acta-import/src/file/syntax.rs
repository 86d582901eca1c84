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
pub(crate) const HEADER_HEIGHT: Setting = Setting("--header-height", "headerHeight");
pub(crate) const HEADER_ROW: Setting = Setting("--header-row", "headerRow");
pub(crate) const KEEP: Setting = Setting("--keep", "keep");
pub(crate) const LAST_ROW: Setting = Setting("--last-row", "lastRow");
pub(crate) const MAP: Setting = Setting("--map", "map");
pub(crate) const REPEATED_KEYS: Setting = Setting("--allow-repeated-keys", "unique=false");
pub(crate) const REPLACE_FAILED: Setting = Setting("--replace-failed", "replaceFailed");
pub(crate) const SHEET: Setting = Setting("--sheet", "sheet");
pub(crate) const SKIP: Setting = Setting("--skip", "skip");
pub(crate) const TAKE: Setting = Setting("--take", "take");
pub(crate) const TIMEZONE: Setting = Setting("--timezone", "timezone");
pub(crate) const UNIQUE: Setting = Setting("--unique", "unique=true");

impl Syntax {
    pub(crate) fn name(self, Setting(flag, parameter): Setting) -> String {
        match self {
            Self::Flags => flag.into(),
            Self::QueryParameters => format!("`{parameter}`"),
        }
    }

    /// Options that are ready to paste. A switch has an empty value.
    pub(crate) fn options(self, options: &[(Setting, &str)]) -> String {
        let option = |&(Setting(flag, parameter), value): &(Setting, &str)| match self {
            Self::Flags if value.is_empty() => flag.into(),
            Self::QueryParameters if value.is_empty() => parameter.into(),
            Self::Flags => {
                let quoted = |part: &str| if part.is_empty() { String::new() } else { shell_quote(part) };
                format!("{flag} {}", value.split('=').map(quoted).collect::<Vec<_>>().join("="))
            }
            Self::QueryParameters => {
                let value: String = form_urlencoded::byte_serialize(value.as_bytes()).collect();
                format!("{parameter}={}", value.replace("%3D", "=").replace("%2C", ","))
            }
        };
        options.iter().map(option).collect::<Vec<_>>().join(if self == Self::Flags { " " } else { "&" })
    }

    /// An option with a value, as part of a message.
    pub(crate) fn with(self, setting: Setting, value: &str) -> String {
        let option = self.options(&[(setting, value)]);
        if self == Self::Flags { option } else { format!("`{option}`") }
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
