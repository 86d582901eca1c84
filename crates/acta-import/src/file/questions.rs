//! What an import asks instead of guessing, and the answers that it was given about rows.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use serde::Serialize;
use utoipa::ToSchema;

use super::errors::{ImportError, Result};
use super::options::Options;
use super::outline::ShownRow;
use super::reading::Row;
use super::syntax::{DATE_FORMAT, DECIMAL_MARK, SKIP, Setting, Syntax, TAKE};

/// How many of its rows a question shows, and how many ranges of lines a message names.
pub(crate) const SHOWN_ROWS: usize = 10;
const NAMED_RANGES: usize = 20;

/// A doubt about a file. While one is open, nothing is added.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = ImportQuestion)]
pub struct Question {
    /// It starts with the lines that it is about.
    pub text: String,
    /// The first 10 of them.
    pub rows: Vec<ShownRow>,
    pub answers: Vec<Answer>,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = ImportAnswer)]
pub struct Answer {
    pub label: String,
    /// What to add to the query, such as `skip=hidden`. It replaces an earlier value of a parameter that takes only one.
    pub options: String,
}

impl Question {
    pub(crate) fn new<'r>(text: impl Into<String>, rows: impl IntoIterator<Item = &'r Row>) -> Self {
        let rows = rows.into_iter().take(SHOWN_ROWS).map(ShownRow::of).collect();
        Self { text: text.into(), rows, answers: Vec::new() }
    }

    pub(crate) fn offer(mut self, label: impl Into<String>, syntax: Syntax, options: &[(Setting, &str)]) -> Self {
        self.answers.push(Answer { label: label.into(), options: syntax.options(options) });
        self
    }
}

impl fmt::Display for Question {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        for ShownRow { line, text } in &self.rows {
            write!(f, "\n  {line:>4} | {text}")?;
        }
        let width = self.answers.iter().map(|answer| answer.options.chars().count()).max().unwrap_or(0);
        self.answers.iter().try_for_each(|Answer { label, options }| write!(f, "\n  {options:width$}   {label}"))
    }
}

/// Ascending lines as ranges, such as `4` and `7-9`.
pub(crate) fn ranges(lines: &[u64]) -> Vec<String> {
    let range = |run: &[u64]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    lines.chunk_by(|line, next| line + 1 == *next).map(range).collect()
}

/// Such as `line 4` or `lines 4, 7-9`.
pub(crate) fn place(lines: &[u64]) -> String {
    match ranges(lines) {
        ranges if lines.len() == 1 => format!("line {}", ranges[0]),
        ranges if ranges.len() <= NAMED_RANGES => format!("lines {}", ranges.join(", ")),
        ranges => format!("lines {} and others, {} in all", ranges[..NAMED_RANGES].join(", "), lines.len()),
    }
}

/// Why a row is in doubt. All rows with one cause make one question.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    Hidden,
    Total,
    Section,
    Unnamed,
    Odd,
    Merged,
    Keyless,
    Repeat,
    DecimalMark,
    DateOrder,
}

/// The causes by which `--skip` and `--take` can name rows.
const NAMES: [(Cause, &str); 8] = [
    (Cause::Hidden, "hidden"),
    (Cause::Total, "totals"),
    (Cause::Section, "sections"),
    (Cause::Unnamed, "unnamed"),
    (Cause::Odd, "odd"),
    (Cause::Merged, "merged"),
    (Cause::Keyless, "keyless"),
    (Cause::Repeat, "repeats"),
];

impl Cause {
    fn doubt(self) -> &'static str {
        match self {
            Self::Hidden => "hidden, or filtered out. Are hidden rows items?",
            Self::Total => "looks like a total, but is not the sum of the rows above. Is it an item?",
            Self::Section => "has only one cell, like the title of a section or a footer. Is it an item?",
            Self::Unnamed => {
                "has a value to the right of the last heading, as if a delimiter had split a cell. Is it right?"
            }
            Self::Odd => "is unlike the rows around it. Is it an item, with each value in its column?",
            Self::Merged => "shares a merged number with the row above. Is it an item with that number too?",
            Self::Keyless => "has an empty cell in the key. Is it an item?",
            Self::Repeat => "has the same values as a row of an earlier import. Should it be added again?",
            Self::DecimalMark => "has a number with two meanings. Which is the decimal mark?",
            Self::DateOrder => "has a date whose order is in doubt. Does the day or the month come first?",
        }
    }

    fn ask(self, question: Question, is_one: bool, syntax: Syntax) -> Question {
        let name = NAMES.iter().find(|(cause, _)| *cause == self).map_or("", |(_, name)| name);
        let them = if is_one { "it" } else { "them" };
        let take = match self {
            Self::DecimalMark => {
                let question = question.offer("A point, as in 1,250.40", syntax, &[(DECIMAL_MARK, "point")]);
                return question.offer("A comma, as in 1.250,40", syntax, &[(DECIMAL_MARK, "comma")]);
            }
            Self::DateOrder => {
                let question = question.offer("The day", syntax, &[(DATE_FORMAT, "dmy")]);
                return question.offer("The month", syntax, &[(DATE_FORMAT, "mdy")]);
            }
            Self::Repeat => format!("Add {them} again"),
            _ => format!("Add {them}"),
        };
        question.offer(format!("Leave {them} out"), syntax, &[(SKIP, name)]).offer(take, syntax, &[(TAKE, name)])
    }

    /// What a summary calls the rows that were left out.
    pub(crate) fn noun(self) -> &'static str {
        match self {
            Self::Hidden => "hidden",
            Self::Total => "a total",
            Self::Section => "a line of one cell",
            Self::Keyless => "a row without a key",
            Self::Repeat => "a repeat of an earlier import",
            _ => "unlike the other rows",
        }
    }
}

/// The rows that are in doubt for one cause.
#[derive(Default)]
struct Doubted {
    lines: Vec<u64>,
    rows: Vec<ShownRow>,
    /// The headings of the cells that the doubt is about.
    columns: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Doubts(BTreeMap<Cause, Doubted>);

impl Doubts {
    pub(crate) fn note(&mut self, cause: Cause, line: u64, show: impl FnOnce() -> ShownRow) {
        let doubted = self.0.entry(cause).or_default();
        doubted.lines.push(line);
        doubted.rows.extend((doubted.rows.len() < SHOWN_ROWS).then(show));
    }

    pub(crate) fn name_column(&mut self, cause: Cause, heading: &str) {
        let columns = &mut self.0.entry(cause).or_default().columns;
        if !columns.iter().any(|column| column == heading) {
            columns.push(heading.into());
        }
    }

    pub(crate) fn questions(self, syntax: Syntax) -> impl Iterator<Item = Question> {
        self.0.into_iter().map(move |(cause, Doubted { lines, rows, columns })| {
            let columns: String =
                columns.iter().map(|column| format!(", column {column:?}")).collect::<Vec<_>>().concat();
            let each = if lines.len() > 1 && cause != Cause::Hidden { "each " } else { "" };
            let text = format!("{}{columns}: {each}{}", place(&lines), cause.doubt());
            cause.ask(Question { text, rows, answers: Vec::new() }, lines.len() == 1, syntax)
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    Skip,
    Take,
}

/// The answers about rows, by their lines or by their cause. A line counts before a cause.
#[derive(Clone, Debug, Default)]
pub(crate) struct Choices {
    /// In order, and without overlaps.
    lines: Vec<(RangeInclusive<u64>, Choice)>,
    causes: BTreeMap<Cause, Choice>,
}

impl Choices {
    pub(crate) fn new(options: &Options) -> Result<Self> {
        let (mut choices, [skip, take]) = (Self::default(), [SKIP, TAKE].map(|option| options.syntax.name(option)));
        let twice = |what: &str| ImportError::new(format!("{skip} and {take} name {what} twice; choose one"));
        for (list, option, choice) in [(&options.skip, &skip, Choice::Skip), (&options.take, &take, Choice::Take)] {
            for entry in list.iter().flat_map(|entries| entries.split(',')).map(str::trim) {
                if let Some((cause, _)) = NAMES.iter().find(|(_, name)| *name == entry) {
                    if choices.causes.insert(*cause, choice).is_some_and(|earlier| earlier != choice) {
                        return Err(twice(entry));
                    }
                    continue;
                }
                let (first, last) = entry.split_once('-').unwrap_or((entry, entry));
                let range = first.parse().ok().zip(last.parse().ok()).filter(|(first, last)| first <= last);
                let (first, last) = range.ok_or_else(|| {
                    let names = NAMES.map(|(_, name)| name).join(", ");
                    ImportError::new(format!("{option} {entry:?} is not a line, a range like 7-9, or one of {names}"))
                })?;
                choices.lines.push((first..=last, choice));
            }
        }
        choices.lines.sort_by_key(|(range, _)| *range.start());
        match choices.lines.array_windows().find(|[(one, _), (next, _)]| next.start() <= one.end()) {
            Some([_, (range, _)]) => Err(twice(&format!("line {}", range.start()))),
            None => Ok(choices),
        }
    }

    pub(crate) fn of_line(&self, line: u64) -> Option<Choice> {
        let index = self.lines.partition_point(|(range, _)| *range.end() < line);
        self.lines.get(index).filter(|(range, _)| range.contains(&line)).map(|(_, choice)| *choice)
    }

    pub(crate) fn of_cause(&self, cause: Cause) -> Option<Choice> {
        self.causes.get(&cause).copied()
    }
}
