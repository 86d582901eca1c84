//! `lanes`

use acta::ops::{JobView, LanePage, LaneSummary};
use acta_core::Error;
use anyhow::Result;

use super::act;
use crate::args::{LaneArgs, LaneWhyArgs, LanesCommand, LanesListArgs};
use crate::exit::{CliError, Exit};
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn lanes(settings: &Settings, printer: &mut Printer, command: LanesCommand) -> Result<Exit> {
    match command {
        LanesCommand::List(args) => list(settings, printer, &args).await,
        LanesCommand::Show(args) => show(settings, printer, &args).await,
        LanesCommand::Pause(args) => set_paused(settings, printer, &args, true).await,
        LanesCommand::Resume(args) => set_paused(settings, printer, &args, false).await,
        LanesCommand::Skip(args) => act::skip(settings, printer, &args).await,
    }
}

async fn list(settings: &Settings, printer: &Printer, args: &LanesListArgs) -> Result<Exit> {
    let limit = usize::from(args.limit);
    let namespace = args.queue.the_namespace()?;
    let LanePage { items: views, next, .. } =
        settings.open(printer).await?.queue_at(&namespace).lanes().list(None, limit).await?;
    if printer.is_json() {
        for view in &views {
            printer.json(view)?;
        }
        return Ok(Exit::Done);
    }
    if views.is_empty() {
        printer.complain("no lane is paused or has unfinished items");
        return Ok(Exit::Done);
    }
    printer.table(
        &["LANE", "UNFINISHED", "PAUSED", "HEAD", "STATE", "CLAIMED BY", "UNTIL"],
        &views.iter().map(row).collect::<Vec<_>>(),
    )?;
    if next.is_some() {
        printer.complain(&format!("showing the first {limit}; raise --limit to see more"));
    }
    Ok(Exit::Done)
}

fn or_none<T: ToString>(value: Option<&T>) -> String {
    value.map_or_else(|| "-".into(), ToString::to_string)
}

/// The number of unfinished jobs. `live` also counts a failed job that holds the lane.
fn unfinished(view: &LaneSummary) -> u64 {
    view.live - u64::from(view.head.as_ref().is_some_and(|head| head.state.is_final()))
}

fn row(view: &LaneSummary) -> Vec<String> {
    let head = view.head.as_ref();
    vec![
        view.name.to_string(),
        unfinished(view).to_string(),
        if view.paused { "yes" } else { "-" }.into(),
        or_none(head.map(|head| &head.id)),
        or_none(head.map(|head| &head.state)),
        or_none(head.and_then(|head| head.holder.as_ref())),
        or_none(head.and_then(|head| head.until.as_ref())),
    ]
}

async fn show(settings: &Settings, printer: &Printer, args: &LaneArgs) -> Result<Exit> {
    let namespace = args.queue.the_namespace()?;
    let ledger = settings.open(printer).await?;
    let lanes = ledger.queue_at(&namespace).lanes();
    let view = lanes.get(&args.lane).await?.ok_or_else(|| {
        CliError::new(Exit::NotFound, Error::not_found("lane", &args.lane).to_string())
            .hint("a lane exists only while it is paused or has unfinished items")
    })?;
    let members = lanes.members(&args.lane).await?;
    if printer.is_json() {
        // One at a time, since a lane's payloads may not fit in memory.
        for member in &members {
            match ledger.jobs().get(member.id()).await {
                Err(error) if error.is_not_found() => {}
                job => printer.json(&job?)?,
            }
        }
        return Ok(Exit::Done);
    }
    let paused = view.pause.as_ref().map_or_default(|pause| format!(", {pause}"));
    printer.complain(&format!("unfinished items: {}{paused}", unfinished(&view)));
    let row = |found: &JobView| {
        let job_state = &found.job.standing;
        let holder = job_state.claimed_by.as_ref().filter(|_| job_state.state.is_held());
        vec![
            found.job.identity.id.to_string(),
            job_state.state.to_string(),
            format!("{}/{}", job_state.attempts, job_state.max_attempts),
            or_none(found.job.identity.key.as_ref()),
            or_none(holder),
            or_none(job_state.due_at().as_ref()),
        ]
    };
    printer.table(
        &["ID", "STATE", "ATTEMPTS", "KEY", "CLAIMED BY", "UNTIL"],
        &members.iter().map(row).collect::<Vec<_>>(),
    )?;
    Ok(Exit::Done)
}

async fn set_paused(settings: &Settings, printer: &Printer, args: &LaneWhyArgs, paused: bool) -> Result<Exit> {
    let (namespace, lane) = (args.lane.queue.the_namespace()?, &args.lane.lane);
    let lanes = args.why.on(&settings.open(printer).await?)?.queue_at(&namespace).lanes();
    if paused {
        lanes.pause(lane).await?;
    } else {
        lanes.resume(lane).await?;
    }
    if printer.is_json() {
        printer.json(&serde_json::json!({ "lane": lane, "paused": paused }))?;
    } else {
        let status = if paused { "paused" } else { "resumed" };
        printer.line(&format!("lane {lane:?} is {status}"))?;
    }
    Ok(Exit::Done)
}
