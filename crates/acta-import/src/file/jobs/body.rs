//! The rows below a table's header.

use std::collections::VecDeque;

use super::collector::{Collector, MAX_TOTAL_BYTES};
use super::columns::{self, Columns};
use super::report::Report;
use super::totals::{Totals, Verdict};
use crate::file::cells::{notation, types};
use crate::file::errors::{Fault, Faults, ImportError, Result, at};
use crate::file::header::Table;
use crate::file::options::Options;
use crate::file::reading::{Row, Rows};
use crate::file::syntax::{AS_WRITTEN, COLUMNS, DELIMITER, HEADER_ROW, KEEP, LAST_ROW, SKIP_TOTALS};
use crate::spelling::{KEPT_DIGITS, is_rounded};

/// The rows of a table. It reads ahead until each column has shown the notation of its ambiguous cells.
struct Ahead<'r> {
    rest: std::iter::Fuse<&'r mut (dyn Iterator<Item = Result<Row>> + 'r)>,
    read: VecDeque<Row>,
    bytes: usize,
    needs_more: bool,
}

impl<'r> Ahead<'r> {
    fn new(rows: Rows<'r>) -> Self {
        Self { rest: rows.fuse(), read: VecDeque::new(), bytes: 0, needs_more: false }
    }

    /// `observe` is given each row as it is read, and returns whether it needs to see further ones.
    fn next(&mut self, mut observe: impl FnMut(&Row) -> bool) -> Result<Option<Row>> {
        let size =
            |row: &Row| size_of::<Row>() + row.cells.iter().map(|cell| size_of::<String>() + cell.len()).sum::<usize>();
        while self.read.is_empty() || (self.needs_more && self.bytes < MAX_TOTAL_BYTES / 2) {
            let Some(row) = self.rest.next().transpose()? else { break };
            self.needs_more = observe(&row);
            self.bytes += size(&row);
            self.read.push_back(row);
        }
        Ok(self.read.pop_front().inspect(|row| self.bytes -= size(row)))
    }
}

pub(crate) fn read_table(mut table: Table<'_>, collector: &mut Collector<'_>) -> Result<()> {
    let options = collector.options;
    table.warn_of_title(options, &mut collector.imported.warnings);
    notation::check_as_written(&table.header.cells, options).map_err(|why| at(table.header.line, why))?;
    if let Some(report) = Report::recognise(&table.header.cells, &table.sample, options) {
        return read_report(report, &table.header, &mut table.sample.into_iter().map(Ok).chain(table.rest), collector);
    }
    table.check_header(options, &mut collector.imported.warnings)?;
    collector.imported.columns = table.header.cells.iter().filter(|cell| !cell.trim().is_empty()).cloned().collect();
    read_items(&table.header, table.sample, &mut table.rest, collector)
}

/// Reads a table that is not a report. `first` are the rows that were read ahead.
fn read_items(header: &Row, first: Vec<Row>, rest: Rows<'_>, collector: &mut Collector<'_>) -> Result<()> {
    let options = collector.options;
    let (names, renamed) = columns::distinct_names(&header.cells, options).map_err(|why| at(header.line, why))?;
    let mut columns = Columns::new(&names, options, collector.family).map_err(|why| at(header.line, why))?;
    for row in &first {
        columns.adopt_unnamed(&row.cells);
    }
    collector.imported.notes.push(columns.describe());
    for heading in columns.padded() {
        collector.warn(at(header.line, format!("the space at the start of {heading:?} is part of the member's name")));
    }
    for warning in renamed {
        collector.warn(at(header.line, warning));
    }
    // Some programs end every row but the header with a delimiter.
    let width = first.iter().map(|row| row.cells.len()).filter(|width| *width >= header.cells.len()).min();
    let width = width.unwrap_or(header.cells.len());
    let (mut totals, mut faults) = (Totals::new(header.cells.len(), columns.keys.clone()), Faults::default());
    // Set while all faults are in the rows below this line, and those could be a footer.
    let mut last_item = None;
    let mut rows = first.into_iter().map(Ok).chain(rest);
    let mut rows = Ahead::new(&mut rows);
    while !faults.is_full() {
        let row = match rows.next(|row| columns.observe(row, &mut collector.notation)) {
            Ok(Some(row)) => row,
            Err(error) if faults.is_empty() => return Err(error),
            _ => break,
        };
        if row.filled().map(|cell| cell.trim_start_matches('\u{feff}')).eq(header.filled()) {
            collector.warn(at(row.line, "repeats the header and was skipped"));
            continue;
        }
        if row.is_rule() {
            collector.warn(at(row.line, "is only a drawn line and was skipped"));
            continue;
        }
        // MS-DOS programs end a file with Ctrl-Z.
        if row.cells == ["\u{1a}"] {
            continue;
        }
        let verdict = totals.judge(&row);
        if verdict == Verdict::Doubtful {
            collector.warn(at(row.line, "may be a total but is read as an item; remove the row if it is one"));
        }
        // Saving a shifted row in a spreadsheet removes its extra cell.
        if totals.reaches_further(&row) && has_split_value(&row, true) {
            collector.warn(at(row.line, "its values may be in the wrong columns, as if a delimiter had split one"));
        }
        let mut read = Ok(());
        if !(verdict == Verdict::Total && options.skips_totals) {
            read = check_width(&row, header, width, options).map_err(Fault::from);
            read = read.and_then(|()| read_item(&row, &columns, collector));
        }
        if read.is_ok() || row.filled().count() >= header.filled().count() {
            last_item = (read.is_ok() && faults.is_empty()).then_some(row.line);
        }
        match read {
            Err(Fault { message, .. }) if verdict == Verdict::Total => {
                let option = options.syntax.name(SKIP_TOTALS);
                let message = format!("looks like a total, which {option} leaves out: {message}");
                faults.add(row.line, Fault { message, cause: option });
            }
            Err(fault) => faults.add(row.line, fault),
            Ok(()) => {}
        }
        totals.count(row, verdict);
    }
    if !faults.is_empty() {
        if let Some(why) = missing_heading(&names, options).filter(|_| columns.index_of("payload").is_none()) {
            return Err(at(header.line, why));
        }
        let footer = last_item.map(|line| {
            let option = options.syntax.with(LAST_ROW, &line.to_string());
            at(line, format!("if the lines below it are a footer, set {option}")).message
        });
        return Err(ImportError::new(faults.describe().into_iter().chain(footer).collect::<Vec<_>>().join("\n")));
    }
    collector.imported.table = Some(columns.table(&collector.notation));
    let doubt = columns.check_names(options, &collector.imported.jobs).map_err(|why| at(header.line, why))?;
    collector.imported.warnings.splice(..0, totals.warning(options).into_iter().chain(doubt));
    Ok(())
}

/// The cause of every row's fault, if the schema requires a column that the table lacks.
fn missing_heading(headings: &[String], options: &Options) -> Option<String> {
    let member = types::required_members(options).find(|member| headings.iter().all(|heading| heading != member))?;
    let [header_row, columns] = [HEADER_ROW, COLUMNS].map(|option| options.syntax.name(option));
    Some(format!(
        "{member:?} is required by the queue's schema, but the headings are {headings:?}; rename one, give the header's \
         line with {header_row}, or if the file has no header, name the columns with {columns}"
    ))
}

fn read_item(row: &Row, columns: &Columns, collector: &mut Collector<'_>) -> Result<(), Fault> {
    let item = columns.item(row, &mut collector.notation)?;
    if [&item.key, &item.lane].into_iter().flatten().any(|text| text != text.trim()) {
        collector.warn(at(row.line, "the spaces around the key or lane are part of it"));
    }
    let headings = columns.key_headings();
    for (index, heading) in columns.keys.iter().zip(&headings) {
        let key = row.cell(*index).trim();
        let is_long_number =
            key.len() > KEPT_DIGITS && key.bytes().all(|byte| byte.is_ascii_digit()) && row.is_typed(*index);
        if (is_rounded(key) || is_long_number) && !collector.notation.is_as_written(heading) {
            let option = collector.options.syntax.with(AS_WRITTEN, heading);
            let message = format!(
                "a spreadsheet has rounded the key {key:?}; format its column as text, and write it in full, or add {option}"
            );
            return Err(Fault { message, cause: option });
        }
    }
    collector.push(item)?;
    collector.imported.rows.push(collector.notation.finish_row(row, &headings));
    if collector.imported.jobs.last().and_then(|job| job.expires_at).is_some_and(|expiry| expiry < collector.now)
        && let Some(heading) = columns.guessed_expiry(collector.options)
    {
        let option = collector.options.syntax.with(KEEP, heading);
        return Err(format!(
            "{heading:?} is in the past, so the item would expire at once; add {option} if it is business data"
        )
        .into());
    }
    Ok(())
}

fn read_report(mut report: Report, header: &Row, rows: Rows<'_>, collector: &mut Collector<'_>) -> Result<()> {
    if !report.ignored.is_empty() {
        let why = format!(
            "the columns {:?} are not imported; a member of the payload needs the prefix \"payload.\"",
            report.ignored
        );
        collector.warn(at(header.line, why));
    }
    report.has_plain_numbers = collector.delimiter == Some(b',') && collector.options.decimal_mark.is_none();
    let mut rows = Ahead::new(rows);
    while let Some(row) = rows.next(|row| report.observe(row, &mut collector.notation))? {
        if report.is_conflict(&row) {
            continue;
        }
        if has_extra_values(&row, header) {
            return Err(at(row.line, "has more cells than the header; quote cells that contain the delimiter"));
        }
        check_width(&row, header, header.cells.len(), collector.options)
            .and_then(|()| report.item(&row, &mut collector.notation))
            .and_then(|item| collector.push_reported(item).map_err(|fault| fault.message))
            .map_err(|why| at(row.line, why))?;
        collector.imported.rows.push(collector.notation.finish_row(&row, &["key"]));
    }
    Ok(())
}

fn has_extra_values(row: &Row, header: &Row) -> bool {
    row.cells.iter().skip(header.cells.len()).any(|cell| !cell.trim().is_empty())
}

/// Refuses a row that has lost cells, or whose values an unquoted delimiter has shifted into its empty last columns.
fn check_width(row: &Row, header: &Row, usual: usize, options: &Options) -> Result<(), String> {
    let (count, headings) = (row.cells.len(), header.cells.len());
    let needed = header.cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1);
    if row.is_sparse || has_extra_values(row, header) {
        Ok(())
    } else if count < needed {
        let option = options.syntax.name(DELIMITER);
        Err(format!("has {count} of the header's {needed} cells; complete or remove the row, or check {option}"))
    } else if count > usual || (count > headings && has_split_value(row, false)) {
        Err(format!(
            "has {count} cells, but the header has {headings}, so its values may be in the wrong columns; quote cells \
             that contain the delimiter, or remove the delimiter at the row's end"
        ))
    } else {
        Ok(())
    }
}

fn has_split_value(row: &Row, may_be_whole: bool) -> bool {
    row.cells.windows(2).any(|pair| is_split(&pair[0], &pair[1], may_be_whole))
}

/// Whether two cells look like the halves of `1,200.00` or of `Birch, Sons & Co`. A spreadsheet drops the `.00`.
fn is_split(left: &str, right: &str, may_be_whole: bool) -> bool {
    let is_thousands = left.parse::<i16>().is_ok_and(|number| (1..1_000).contains(&number.unsigned_abs()))
        && right.parse::<f64>().is_ok()
        && right.find('.').or(may_be_whole.then_some(right.len())) == Some(3);
    is_thousands
        || (left.ends_with(char::is_alphabetic)
            && right.strip_prefix(' ').is_some_and(|rest| rest.starts_with(char::is_alphabetic)))
}
