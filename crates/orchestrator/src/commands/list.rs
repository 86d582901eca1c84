//! `jobs list`

use acta::ops::JobView;
use acta_core::{Item, Label};
use anyhow::Result;

use crate::args::ListArgs;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn list(settings: &Settings, printer: &mut Printer, args: &ListArgs) -> Result<Exit> {
    let limit = usize::from(args.limit);
    // Fetch one extra row to detect truncation.
    let filter = args.which.filter(settings, limit + 1)?;
    let mut page = settings.open(printer).await?.jobs().list(filter).await?;
    let has_more = page.jobs.len() > limit || (page.jobs.len() == limit && page.next.is_some());
    page.jobs.truncate(limit);
    if printer.is_json() {
        for found in &page.jobs {
            printer.json(found)?;
        }
        return Ok(super::unreadable(printer, &page.unreadable));
    }
    if page.jobs.is_empty() {
        printer.complain("no matching jobs");
        return Ok(super::unreadable(printer, &page.unreadable));
    }
    printer.table(
        &["ID", "STATUS", "STATE", "ATTEMPTS", "LANE", "KEY", "CLAIMED BY", "CREATED", "DURATION"],
        &page.jobs.iter().map(row).collect::<Vec<_>>(),
    )?;
    if has_more {
        printer.complain(&format!("showing the newest {}; raise --limit or add filters", args.limit));
    }
    Ok(super::unreadable(printer, &page.unreadable))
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
        state(&item),
        attempts(&item),
        or_none(item.lane),
        or_none(item.key),
        or_none(item.claimed_by),
        item.created_at.to_string(),
        took,
    ]
}

fn attempts(item: &Item) -> String {
    let counted = super::show::counted_attempts(item);
    let lost = item.attempts - counted;
    format!("{counted}/{}{}", item.max_attempts, if lost > 0 { format!(" +{lost} lost") } else { String::new() })
}
