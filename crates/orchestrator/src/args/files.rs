//! Arguments for importing and exporting files.

use super::{FilterArgs, Format, QueueArgs, WhyArgs};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum ImportsCommand {
    /// List imports, newest first
    List {
        #[command(flatten)]
        queue: QueueArgs,
        /// Maximum number of imports to list
        #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=1000))]
        limit: u16,
    },
    /// Show an import's sender, progress, expected finish, conflicts and failures
    Show {
        /// The import's id
        id: String,
    },
    /// Mark an import's conflicts as handled, which ends their alert
    Handle {
        /// The import's id
        id: String,
        #[command(flatten)]
        why: WhyArgs,
    },
    /// Cancel an import's remaining items and free their keys; running ones are not stopped, nor retried
    Cancel {
        /// The import's id
        id: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        why: WhyArgs,
    },
}

#[derive(Clone, Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
pub(crate) struct ImportArgs {
    /// Set a field from a column, such as key=Reference; may be repeated, also for a key of several columns; key= means no key
    #[arg(long, value_name = "FIELD=COLUMN", requires = "from", help_heading = "Reading files")]
    pub(crate) map: Vec<String>,

    /// Treat a column as payload even though it is named like a field; may be repeated
    #[arg(long, value_name = "COLUMN", requires = "from", help_heading = "Reading files")]
    pub(crate) keep: Vec<String>,

    /// Sheet of a workbook [default: the only one with data]
    #[arg(long, value_name = "NAME", requires = "from", help_heading = "Reading files")]
    pub(crate) sheet: Option<String>,

    /// Column separator: one character, or tab [default: detected]
    #[arg(long, value_name = "CHARACTER", requires = "from", help_heading = "Reading files")]
    pub(crate) delimiter: Option<String>,

    /// Character encoding [default: detected]
    #[arg(long, value_name = "NAME", requires = "from", help_heading = "Reading files")]
    pub(crate) encoding: Option<String>,

    /// Row number of the header [default: detected]
    #[arg(long, value_name = "N", overrides_with = "header_row", requires = "from", help_heading = "Reading files")]
    pub(crate) header_row: Option<u64>,

    /// Number of rows that the header has [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..), overrides_with = "header_height")]
    #[arg(requires = "from", help_heading = "Reading files")]
    pub(crate) header_height: Option<u8>,

    /// Row number of the last item, above a footer
    #[arg(long, value_name = "N", overrides_with = "last_row", requires = "from", help_heading = "Reading files")]
    pub(crate) last_row: Option<u64>,

    /// Headings for a file that has none, such as key,amount
    #[arg(long, value_name = "NAMES", value_delimiter = ',', requires = "from", help_heading = "Reading files")]
    pub(crate) columns: Vec<String>,

    /// Format of dates that do not start with the year: dmy, mdy or a pattern such as %d.%m.%y
    #[arg(long, value_name = "FORMAT", requires = "from", help_heading = "Reading files")]
    pub(crate) date_format: Option<String>,

    /// Time zone for timestamps without an offset, such as Europe/Berlin
    #[arg(long, value_name = "ZONE", requires = "from", help_heading = "Reading files")]
    pub(crate) timezone: Option<String>,

    /// How to read a number such as 1.200, in a queue with a schema [default: as its column's other numbers]
    #[arg(long, value_name = "MARK", value_parser = ["point", "comma"], requires = "from", help_heading = "Reading files")]
    pub(crate) decimal_mark: Option<String>,

    /// Leave out rows: lines such as 4,7-9, or all those of a question, such as hidden; may be repeated
    #[arg(long, value_name = "ROWS", requires = "from", help_heading = "Reading files")]
    pub(crate) skip: Vec<String>,

    /// Add rows although they are in doubt, named as for --skip; may be repeated
    #[arg(long, value_name = "ROWS", requires = "from", help_heading = "Reading files")]
    pub(crate) take: Vec<String>,

    /// Add a table's row even if its key is taken
    #[arg(long, conflicts_with = "unique", requires = "from", help_heading = "Reading files")]
    pub(crate) allow_repeated_keys: bool,

    /// Also leave out totals whose sums do not fit, as --skip totals does
    #[arg(long, requires = "from", help_heading = "Reading files")]
    pub(crate) skip_totals: bool,

    /// Take this column's cells even where they only respell a stored value or key, as 42 does 0042; may be repeated
    #[arg(long, value_name = "COLUMN", requires = "from", help_heading = "Reading files")]
    pub(crate) as_written: Vec<String>,

    /// Keep --map, --keep, --date-format, --timezone and --job-name for the queue, as the dashboard does
    #[arg(long, requires = "from", help_heading = "Reading files")]
    pub(crate) remember: bool,

    /// Use the options that the queue remembers, where none is given
    #[arg(long, requires = "from", help_heading = "Reading files")]
    pub(crate) remembered: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    #[command(flatten)]
    pub(crate) which: FilterArgs,

    /// Format of the report [default: by the file's extension, else csv]
    #[arg(long)]
    pub(crate) format: Option<Format>,

    /// Write to this file instead of stdout
    #[arg(short, long, value_name = "FILE")]
    pub(crate) output: Option<std::path::PathBuf>,
}

impl From<Format> for acta_import::file::Format {
    fn from(format: Format) -> Self {
        match format {
            Format::Jsonl => Self::Jsonl,
            Format::Csv => Self::Csv,
            Format::Xlsx => Self::Xlsx,
        }
    }
}
