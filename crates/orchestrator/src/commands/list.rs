//! `jobs list`

use acta::internal::text::TextExt;
use acta::ops::JobView;
use acta_core::{Item, Label};
use acta_ops::filter::payload_cell;
use anyhow::Result;

use crate::args::ListArgs;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn list(settings: &Settings, printer: &mut Printer, args: &ListArgs) -> Result<Exit> {
    let limit = usize::from(args.limit);
    let (mut query, jobs) = (args.which.filter(settings, limit)?, settings.open(printer).await?.jobs());
    query.without_payloads = !printer.is_json() && args.columns.is_empty();
    query = query.after(args.cursor);
    let (mut listed, mut scanned, mut rows) = (0, 0, Vec::new());
    // Large jobs span several pages. Read one job more than the limit to detect a truncated list.
    let last = loop {
        let page = jobs.list(query.clone().limit(limit + 1 - listed)).await?;
        for found in page.jobs.iter().take(limit - listed) {
            if printer.is_json() {
                printer.json(found)?;
            } else {
                let cell =
                    |column: &String| payload_cell(found.payload(), column).map_or("-".into(), |text| text.excerpt());
                rows.push(row(found).into_iter().chain(args.columns.iter().map(cell)).collect());
            }
        }
        listed += page.jobs.len();
        scanned += page.scanned.map_or(0, |scan| scan.jobs);
        let is_cut_short = page.scanned.is_some_and(|scan| scan.is_cut_short) && !args.search_all;
        if listed > limit || page.next.is_none() || is_cut_short {
            break page;
        }
        query = query.after(page.next);
    };
    if !printer.is_json() {
        print_table(printer, &args.columns, &rows, listed > limit)?;
    }
    if let (Some(cursor), Some(reached), true) =
        (last.next, last.scanned.and_then(|scan| scan.reached), listed <= limit)
    {
        printer.complain(&format!(
            "searched {scanned} jobs, back to {reached}; --cursor {cursor} continues, and --search-all goes to the end"
        ));
    }
    Ok(super::unreadable(printer, &last.unreadable))
}

fn print_table(printer: &Printer, columns: &[String], rows: &[Vec<String>], has_more: bool) -> Result<()> {
    if rows.is_empty() {
        printer.complain("no matching jobs");
        return Ok(());
    }
    let mut headings = vec!["ID", "STATUS", "STATE", "ATTEMPTS", "LANE", "KEY", "CLAIMED BY", "CREATED", "DURATION"];
    headings.extend(columns.iter().map(String::as_str));
    printer.table(&headings, rows)?;
    if has_more {
        printer.complain(&format!("showing the newest {}; raise --limit or add filters", rows.len()));
    }
    Ok(())
}

/// The detailed state, with the pause or cancellation flag.
fn state(item: &Item) -> String {
    let state = item.state.map_or("-", acta_core::State::word);
    match (item.paused, item.cancel_requested) {
        (Some(true), _) => format!("{state}, paused"),
        (_, Some(true)) => format!("{state}, cancel requested"),
        _ => state.to_owned(),
    }
}

fn row(found: &JobView) -> Vec<String> {
    let item = found.item();
    let or_none = |label: Option<Label>| label.map_or_else(|| "-".into(), |label| label.to_string());
    let took = match (item.claimed_at, item.finished_at) {
        (Some(start), Some(end)) => super::show::seconds(end.since_ms(start)),
        _ => "-".into(),
    };
    vec![
        item.id.to_string(),
        item.status.into(),
        if found.handled().is_some() { "handled".into() } else { state(&item) },
        attempts(found),
        or_none(item.lane),
        or_none(item.key),
        or_none(item.claimed_by),
        item.created_at.to_string(),
        took,
    ]
}

fn attempts(found: &JobView) -> String {
    let (item, counted) = (&found.job.standing, super::show::counted_attempts(found));
    let lost = item.attempts - counted;
    format!("{counted}/{}{}", item.max_attempts, if lost > 0 { format!(" +{lost} lost") } else { String::new() })
}
