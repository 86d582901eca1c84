//! The rows below a table's header.

use std::collections::HashMap;

use super::collector::Collector;
use super::columns::Columns;
use super::headings;
use super::report::Report;
use super::sorting::{self, Sorted};
use crate::file::cells::{notation, types};
use crate::file::errors::{Fault, Faults, ImportError, Result, at};
use crate::file::header::Table;
use crate::file::options::Options;
use crate::file::outline::ShownRow;
use crate::file::questions::{Choice, Question, SHOWN_ROWS, place};
use crate::file::reading::Row;
use crate::file::syntax::{AS_WRITTEN, COLUMNS, DELIMITER, HEADER_ROW, MAP, REPEATED_KEYS, UNIQUE};
use crate::records::table::earlier_key;
use crate::spelling::{KEPT_DIGITS, is_rounded};

pub(crate) fn read_table(table: Table, collector: &mut Collector<'_>) -> Result<()> {
    let options = collector.options;
    if !table.above.is_empty() {
        collector.warn(format!("{}: left out, above the table", place(&table.above)));
    }
    let report = Report::recognise(&table.header.cells, options);
    if let Some(question) = table.question.clone().filter(|_| report.is_none()) {
        return Err(question.into());
    }
    notation::check_as_written(&table.header.cells, options).map_err(|why| at(table.header.line, why))?;
    match report {
        Some(report) => read_report(report, table, collector),
        None => read_items(table, collector),
    }
}

/// Reads a table that is not a report.
fn read_items(Table { header, body, layout: known, .. }: Table, collector: &mut Collector<'_>) -> Result<()> {
    let (options, family, mut layout) = (collector.options, collector.family, known.clone().unwrap_or_default());
    let columns_of = |headings: &[Option<String>], data: &[usize]| {
        let (names, renamed) = headings::distinct_names(headings, options).map_err(|why| at(header.line, why))?;
        Ok::<_, ImportError>((
            Columns::new(&names, data, options, family).map_err(|why| at(header.line, why))?,
            renamed,
        ))
    };
    collector.imported.columns = header.cells.iter().filter(|cell| !cell.trim().is_empty()).cloned().collect();

    // Which columns there are depends on the items, and which rows are items depends on the key.
    let (named, _) = columns_of(&headings::completed(&header, &[]), &[])?;
    let Sorted { items, mut doubts, summary } =
        sorting::sort(&header, body, &named, &collector.imported.choices, &mut layout.sections);
    let mut questions = Vec::new();
    let data = headings::data_columns((&header, &items), (options, family), &mut layout, &mut questions);
    let (columns, renamed) = columns_of(&headings::completed(&header, &items), &data)?;
    if columns.keys.is_empty() && !options.wants_no_key() {
        collector.imported.assumes_no_key = true;
        questions.extend(ask_for_earlier_key(&header, options));
    }
    questions.extend(ask_about_shared_keys(&items, &columns, options));
    collector.imported.notes.push(columns.describe());
    collector.imported.warnings.extend(summary);
    for warning in columns
        .padded()
        .map(|name| format!("the space at the start of {name:?} is part of the member's name"))
        .chain(renamed)
    {
        collector.warn(at(header.line, warning));
    }

    for row in &items {
        columns.observe(row, &mut collector.notation);
    }
    let mut faults = Faults::default();
    for row in items {
        let (read, open) = (read_item(&row, &columns, collector), collector.notation.take_doubts());
        let Err(fault) = read else { continue };
        for cause in &open {
            doubts.note(*cause, row.line, || ShownRow::of(&row));
        }
        if open.is_empty() && faults.add(row.line, fault) {
            break;
        }
    }
    questions.extend(doubts.questions(options.syntax));
    if !faults.is_empty() {
        let message =
            missing_heading(&columns, options).map_or_else(|| faults.describe(), |why| at(header.line, why).message);
        return Err(ImportError { questions, ..ImportError::new(message) });
    }
    let mut table = columns.table(&collector.notation);
    (table.layout, table.sheet) = (known.map(|_| layout), options.sheet.clone());
    (collector.imported.table, collector.imported.questions) = (Some(table), questions);
    Ok(())
}

/// Asks if a table that is given no key has the key columns of an earlier import.
fn ask_for_earlier_key(header: &Row, options: &Options) -> Option<Question> {
    let keys = earlier_key(&options.earlier, header.filled())?;
    let names = keys.iter().map(|column| format!("{column:?}")).collect::<Vec<_>>().join(" and ");
    let entries: Vec<_> = keys.iter().map(|column| format!("key={column}")).collect();
    let entries: Vec<_> = entries.iter().map(|entry| (MAP, entry.as_str())).collect();
    let text = format!(
        "line {}: earlier files had their keys in {names}, but this one has none. Which is right?",
        header.line
    );
    let question = Question::new(text, [header]).offer("Use the same key", options.syntax, &entries);
    Some(question.offer("No key, so a row that has changed is added again", options.syntax, &[(MAP, "key=")]))
}

/// Asks if different rows have one key, unless the options say whether keys may repeat.
fn ask_about_shared_keys(items: &[Row], columns: &Columns, options: &Options) -> Option<Question> {
    if options.defaults.unique.is_some() || options.replaces_failed || columns.index_of("unique").is_some() {
        return None;
    }
    let (mut first_rows, mut shared) = (HashMap::new(), Vec::new());
    for row in items.iter().filter(|row| columns.keys.iter().any(|key| row.has_cell(*key))) {
        let key: Vec<_> = columns.keys.iter().map(|key| row.trimmed(*key)).collect();
        let first: &Row = first_rows.entry(key).or_insert(row);
        shared.extend((!row.repeats(first)).then_some((first, row)));
    }
    let lines: Vec<_> = shared.iter().map(|(_, row)| row.line).collect();
    let mut shown: Vec<_> = shared.iter().take(SHOWN_ROWS).flat_map(|(first, row)| [*first, *row]).collect();
    shown.sort_by_key(|row| row.line);
    shown.dedup_by_key(|row| row.line);
    let doubt = "the key is that of an earlier row with other values. Choose a further key column, or else:";
    let question = Question::new(format!("{}: {doubt}", place(Some(&lines).filter(|lines| !lines.is_empty())?)), shown);
    let question = question.offer("Leave them out, and record them as conflicts", options.syntax, &[(UNIQUE, "")]);
    Some(question.offer("Add them, and let keys repeat", options.syntax, &[(REPEATED_KEYS, "")]))
}

/// The cause of every row's fault, if the schema requires a column that the table lacks.
fn missing_heading(columns: &Columns, options: &Options) -> Option<String> {
    let headings: Vec<_> = columns.headings().collect();
    let member = types::required_members(options).find(|member| !headings.contains(member))?;
    let [header_row, names] = [HEADER_ROW, COLUMNS].map(|option| options.syntax.name(option));
    columns.index_of("payload").is_none().then(|| {
        format!(
            "{member:?} is required by the queue's schema, but the headings are {headings:?}; rename one, give the header's \
             line with {header_row}, or if the file has no header, name the columns with {names}"
        )
    })
}

fn read_item(row: &Row, columns: &Columns, collector: &mut Collector<'_>) -> Result<(), Fault> {
    let mut item = columns.item(row, &mut collector.notation)?;
    if [&item.key, &item.lane].into_iter().flatten().any(|text| text != text.trim()) {
        collector.warn(at(row.line, "the spaces around the key or lane are part of it"));
    }
    let headings = columns.key_headings();
    for (index, heading) in columns.keys.iter().zip(&headings) {
        let key = row.trimmed(*index);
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
    if !headings.is_empty() {
        item.unique = Some(item.key.is_some() && item.unique.or(collector.options.defaults.unique).unwrap_or(true));
    }
    collector.push(item)?;
    collector.imported.rows.push(collector.notation.finish_row(row, &headings));
    Ok(())
}

fn read_report(mut report: Report, Table { header, mut body, .. }: Table, collector: &mut Collector<'_>) -> Result<()> {
    if !report.ignored.is_empty() {
        let why = format!(
            "the columns {:?} are not imported; a member of the payload needs the prefix \"payload.\"",
            report.ignored
        );
        collector.warn(at(header.line, why));
    }
    report.has_plain_numbers = collector.delimiter == Some(b',') && collector.options.decimal_mark.is_none();
    body.retain(|row| !report.is_conflict(row) && collector.imported.choices.of_line(row.line) != Some(Choice::Skip));
    for row in &body {
        report.observe(row, &mut collector.notation);
    }
    for row in body {
        check_width(&row, &header, collector.options)
            .and_then(|()| report.item(&row, &mut collector.notation))
            .and_then(|item| collector.push_reported(item).map_err(|fault| fault.message))
            .map_err(|why| at(row.line, why))?;
        collector.imported.rows.push(collector.notation.finish_row(&row, &["key"]));
    }
    Ok(())
}

/// Refuses a row of a report that has lost cells, or whose values an unquoted delimiter has shifted.
fn check_width(row: &Row, header: &Row, options: &Options) -> Result<(), String> {
    let (count, needed) = (if row.is_sparse { row.end().max(header.end()) } else { row.cells.len() }, header.end());
    if count > header.cells.len() {
        Err("has more cells than the header; quote cells that contain the delimiter".into())
    } else if count < needed {
        let option = options.syntax.name(DELIMITER);
        Err(format!("has {count} of the header's {needed} cells; complete or remove the row, or check {option}"))
    } else {
        Ok(())
    }
}
