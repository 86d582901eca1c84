//! Reports: jobs as CSV, a workbook or JSON lines.

use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Seek, Write};

use acta_core::interface::{Found, JobQuery};
use acta_core::{Error, Item, Json, Namespace, Result};
use indexmap::{IndexMap, IndexSet};
use rust_xlsxwriter::{Workbook, XlsxError};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::Conflict;
use crate::Imports;
use crate::file::Format;
use crate::reports::layout::{
    CONFLICT, FIXED, SAMPLES, TRUNCATED, TYPES, WORKBOOK_TYPES, needs_guard, plain_text, sample, types_of,
};
use crate::spelling::lone_separator;

const MAX_COLUMNS: usize = 2_000;
/// Spreadsheets round numbers with more digits.
const MAX_DIGITS: usize = 15;

#[derive(Default, Serialize, Deserialize)]
struct Cell {
    text: String,
    is_number: bool,
}

impl Cell {
    fn of(json: &str) -> Self {
        match plain_text(json) {
            Some(text) => Self { text, is_number: false },
            None => Self {
                text: json.into(),
                is_number: json.len() <= MAX_DIGITS && json.parse().is_ok_and(f64::is_finite),
            },
        }
    }
}

type Row = IndexMap<String, Cell>;

fn io(error: impl std::fmt::Display) -> Error {
    Error::Unavailable { place: "the report's temporary file".into(), why: error.to_string() }
}

/// Writes the matching jobs, oldest first, to a temporary file and returns it rewound. A table of a whole import ends
/// with its conflicts.
pub async fn export(ledger: &acta::Ledger, query: JobQuery, format: Format) -> Result<File> {
    // The columns are known only after the last job, so the rows are spooled first.
    let mut spool = BufWriter::new(tempfile::tempfile().map_err(io)?);
    let mut columns: IndexSet<String> = FIXED.into_iter().map(Into::into).collect();
    let (mut first_types, mut needs_types, mut needs_sample) = (None, false, false);
    let import = query.whole_import().filter(|_| format != Format::Jsonl).map(str::to_owned);
    let queues = query.within.clone();
    let mut unreadable = ledger
        .jobs()
        .for_each(query, |found| {
            let line = if format == Format::Jsonl {
                serde_json::to_string(&found)
            } else {
                let (mut row, types) = (row(&found), types_of(found.payload()));
                columns.extend(row.keys().skip(FIXED.len()).cloned());
                needs_types =
                    needs_types || *first_types.get_or_insert_with(|| all_text(&types)) != Some(types.clone());
                let types = if format == Format::Xlsx { types.replacen('{', WORKBOOK_TYPES, 1) } else { types };
                row.insert(TYPES.into(), Cell { text: types, is_number: false });
                if needs_samples(&row, format) {
                    needs_sample = true;
                    for (column, separator) in SAMPLES {
                        row.insert(column.into(), Cell { text: sample(separator), is_number: false });
                    }
                }
                serde_json::to_string(&row)
            };
            if columns.len() > MAX_COLUMNS {
                return Err(Error::invalid(
                    "format",
                    format.name(),
                    format!("is limited to {MAX_COLUMNS} columns; use jsonl"),
                ));
            }
            writeln!(spool, "{}", line.map_err(io)?.replace(['\n', '\r'], " ")).map_err(io)
        })
        .await?;
    unreadable.pop().map_or(Ok(()), Err)?;
    for row in conflict_rows(ledger, import, &queues).await? {
        // Without a payload's columns, only this one shows an import that the file is a report.
        needs_types |= first_types.is_none();
        writeln!(spool, "{}", serde_json::to_string(&row).map_err(io)?).map_err(io)?;
    }
    let mut spool = spool.into_inner().map_err(io)?;
    spool.rewind().map_err(io)?;
    if format == Format::Jsonl {
        return Ok(spool);
    }
    columns.sort_by_key(|column| column.starts_with("output"));
    if needs_sample {
        columns.extend(SAMPLES.map(|(column, _)| column.into()));
    }
    columns.extend(needs_types.then(|| TYPES.into()));
    tokio::task::spawn_blocking(move || write_table(spool, &columns, format)).await.map_err(io)?
}

/// There are none unless the import's queue is `within` these, or the list is empty.
async fn conflict_rows(ledger: &acta::Ledger, import: Option<String>, within: &[Namespace]) -> Result<Vec<Row>> {
    let Some(id) = import else { return Ok(Vec::new()) };
    let import = match Imports::of(ledger).get(&id).await {
        Err(error) if error.is_not_found() || error.is_invalid() => return Ok(Vec::new()),
        import => import?,
    };
    if import.conflicts == 0 || !(within.is_empty() || within.contains(&import.queue)) {
        return Ok(Vec::new());
    }
    let row = |conflict: &Conflict| {
        let cells = [
            ("id", format!("{id}-{CONFLICT}")),
            ("queue", import.queue.to_string()),
            ("key", conflict.key.as_ref().map_or_default(ToString::to_string)),
            ("status", CONFLICT.into()),
            ("exception", conflict.to_string()),
        ];
        cells.into_iter().map(|(column, text)| (column.into(), Cell { text, is_number: false })).collect()
    };
    Ok(Imports::of(ledger).conflicts(&id).await?.iter().map(row).collect())
}

/// Writes the spooled rows to a new temporary file.
fn write_table(spool: File, columns: &IndexSet<String>, format: Format) -> Result<File> {
    let header = columns.iter().map(|column| Cell { text: column.clone(), is_number: false }).collect();
    let rows = std::iter::once(Ok(header)).chain(BufReader::new(spool).lines().map(|line| {
        let mut row: Row = serde_json::from_str(&line.map_err(io)?).map_err(io)?;
        Ok(columns.iter().map(|column| row.swap_remove(column).unwrap_or_default()).collect())
    }));
    let mut file = tempfile::tempfile().map_err(io)?;
    if format == Format::Xlsx { write_xlsx(&mut file, rows) } else { write_csv(&mut file, rows) }?;
    file.rewind().map_err(io)?;
    Ok(file)
}

/// Whether a payload's cell could change beyond recognition if a spreadsheet reads it from CSV.
fn needs_samples(row: &Row, format: Format) -> bool {
    let is_at_risk = |text: &str| lone_separator(text).is_some() || (format == Format::Xlsx && text.starts_with('='));
    row.iter().any(|(column, cell)| column.starts_with("payload") && is_at_risk(&cell.text))
}

/// Returns `types` if it describes an object whose members are all strings.
fn all_text(types: &str) -> Option<String> {
    let members: IndexMap<String, String> = serde_json::from_str(types).ok()?;
    (!members.is_empty() && members.values().all(|name| name == "text")).then(|| types.into())
}

fn row(found: &Found) -> Row {
    let item = Item::new(&found.namespace, &found.job);
    let exception = item.exception.as_ref();
    let fixed = [
        json!(item.id),
        json!(found.namespace),
        json!(item.key),
        json!(item.lane),
        json!(item.name),
        json!(item.status),
        json!(item.attempts),
        json!(exception.map(|exception| exception.kind)),
        json!(exception.map(|exception| &exception.code)),
        json!(exception.map(|exception| &exception.message)),
        json!(item.created_at),
        json!(item.claimed_at),
        json!(item.finished_at),
        json!(item.claimed_at.zip(item.finished_at).map(|(start, end)| end.since_ms(start))),
    ];
    let mut row: Row =
        FIXED.into_iter().zip(fixed).map(|(name, value)| (name.into(), Cell::of(&value.to_string()))).collect();
    for (prefix, value) in [("payload", Some(item.payload)), ("output", item.output)] {
        let Some(value) = value else { continue };
        match serde_json::from_str::<IndexMap<String, Json>>(value.as_str()) {
            Ok(members) => {
                row.extend(members.iter().map(|(name, value)| (format!("{prefix}.{name}"), Cell::of(value.as_str()))));
            }
            Err(_) => row.extend([(prefix.into(), Cell::of(value.as_str().trim()))]),
        }
    }
    row
}

fn write_csv(file: &mut File, rows: impl Iterator<Item = Result<Vec<Cell>>>) -> Result<()> {
    // Excel needs the byte order mark to read UTF-8. Quoting keeps a semicolon or a tab from starting a new cell.
    file.write_all("\u{feff}".as_bytes()).map_err(io)?;
    let mut writer = csv::WriterBuilder::new().quote_style(csv::QuoteStyle::NonNumeric).from_writer(file);
    let defused = |Cell { text, .. }| if needs_guard(&text) { format!("'{text}") } else { text };
    for row in rows {
        writer.write_record(row?.into_iter().map(defused)).map_err(io)?;
    }
    writer.flush().map_err(io)
}

/// Truncates text to fit a workbook cell, which holds 32,767 UTF-16 units.
fn fit_cell(text: String) -> String {
    // A string cell needs no formula guard. But the import strips one anyway, because a CSV report may be saved as a
    // workbook, so text that looks guarded gets another.
    let text = if text.starts_with('\'') && needs_guard(&text) { format!("'{text}") } else { text };
    if text.encode_utf16().count() <= 32_767 {
        return text;
    }
    format!("{}{TRUNCATED}", &text[..text.floor_char_boundary(32_700)])
}

fn write_xlsx(file: &mut File, rows: impl Iterator<Item = Result<Vec<Cell>>>) -> Result<()> {
    let unfit = |error: XlsxError| {
        Error::invalid("format", "xlsx", format!("cannot hold this report ({error}); use csv or jsonl"))
    };
    let mut workbook = Workbook::new();
    let sheet = workbook.add_worksheet_with_constant_memory().map_err(io)?;
    sheet
        .set_freeze_panes(1, 0)
        .and_then(|sheet| sheet.set_row_format(0, &rust_xlsxwriter::Format::new().set_bold()))
        .map_err(unfit)?;
    // Without the Text format, a spreadsheet makes a number or a date of what is typed into a cell.
    let text = rust_xlsxwriter::Format::new().set_num_format("@");
    for (row, cells) in (0..).zip(rows) {
        for (column, cell) in (0..).zip(cells?) {
            if row == 0 {
                sheet.set_column_width(column, 24).map_err(unfit)?;
            }
            match cell.text.parse::<f64>() {
                Ok(number) if cell.is_number => sheet.write_number(row, column, number),
                _ if row == 0 => sheet.write_string(row, column, fit_cell(cell.text)),
                _ => sheet.write_string_with_format(row, column, fit_cell(cell.text), &text),
            }
            .map_err(unfit)?;
        }
    }
    workbook.save_to_writer(file).map_err(io)
}
