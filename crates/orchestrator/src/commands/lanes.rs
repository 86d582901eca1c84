//! `lanes`

use acta_core::explain::LaneView;
use acta_core::store::{Found, Hold, JobFilter, LaneFilter};
use acta_core::{Error, Label, Namespace, Store};
use acta_ops::jobs::ItemView;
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
    let filter = LaneFilter { limit: limit + 1, ..LaneFilter::all(args.queue.the_namespace()?) };
    let mut views = settings.open(printer).await?.lanes(filter).await?;
    let has_more = views.len() > limit;
    views.truncate(limit);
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
    if has_more {
        printer.complain(&format!("showing the first {limit}; raise --limit to see more"));
    }
    Ok(Exit::Done)
}

fn or_none<T: ToString>(value: Option<&T>) -> String {
    value.map_or_else(|| "-".into(), ToString::to_string)
}

fn row(view: &LaneView) -> Vec<String> {
    let head = view.head.as_ref();
    vec![
        view.name.to_string(),
        view.live.to_string(),
        if view.paused { "yes" } else { "-" }.into(),
        or_none(head.map(|head| &head.id)),
        or_none(head.map(|head| &head.state)),
        or_none(head.and_then(|head| head.holder.as_ref())),
        or_none(head.and_then(|head| head.until.as_ref())),
    ]
}

async fn view(store: &dyn Store, namespace: &Namespace, lane: &Label) -> Result<LaneView> {
    let filter = LaneFilter { name: Some(lane.clone()), ..LaneFilter::all(namespace.clone()) };
    let view = store.lanes(filter).await?.pop();
    Ok(view.ok_or_else(|| {
        let message = Error::not_found("lane", lane.as_str()).to_string();
        CliError::new(Exit::NotFound, message).hint("a lane exists only while it is paused or has unfinished items")
    })?)
}

async fn show(settings: &Settings, printer: &Printer, args: &LaneArgs) -> Result<Exit> {
    let (namespace, lane) = (args.queue.the_namespace()?, Label::new("lane", &args.lane)?);
    let store = settings.open(printer).await?;
    let view = view(store.as_ref(), &namespace, &lane).await?;
    let members = members(store.as_ref(), &namespace, &lane, view.live).await?;
    if printer.is_json() {
        for found in &members {
            printer.json(&ItemView::new(&found.namespace, &found.job))?;
        }
        return Ok(Exit::Done);
    }
    let paused = view.pause.as_ref().map(|pause| format!(", {pause}")).unwrap_or_default();
    printer.complain(&format!("unfinished items: {}{paused}", view.live));
    let row = |found: &Found| {
        let standing = &found.job.standing;
        let holder = standing.claimed_by.as_ref().filter(|_| standing.state.is_held());
        vec![
            found.job.identity.id.to_string(),
            standing.state.to_string(),
            format!("{}/{}", standing.attempts, standing.max_attempts),
            or_none(found.job.identity.key.as_ref()),
            or_none(holder),
            or_none(standing.due_at().as_ref()),
        ]
    };
    printer.table(
        &["ID", "STATE", "ATTEMPTS", "KEY", "CLAIMED BY", "UNTIL"],
        &members.iter().map(row).collect::<Vec<_>>(),
    )?;
    Ok(Exit::Done)
}

/// The unfinished items of a lane, in order.
async fn members(store: &dyn Store, namespace: &Namespace, lane: &Label, live: u64) -> Result<Vec<Found>> {
    let mut filter = JobFilter {
        namespace: Some(namespace.clone()),
        lane: Some(lane.clone()),
        limit: 1_000,
        ..JobFilter::default()
    };
    let live = usize::try_from(live).unwrap_or(usize::MAX);
    let mut members = Vec::new();
    while members.len() < live {
        let page = store.jobs(filter.clone()).await?;
        members.extend(page.jobs.into_iter().filter(|found| !found.job.standing.state.is_final()));
        match page.next {
            Some(next) => filter.after_row = Some(next),
            None => break,
        }
    }
    members.sort_by_key(|found| found.job.standing.place);
    Ok(members)
}

async fn set_paused(settings: &Settings, printer: &Printer, args: &LaneWhyArgs, paused: bool) -> Result<Exit> {
    let lane = Label::new("lane", &args.lane.lane)?;
    let hold = Hold {
        namespace: args.lane.queue.the_namespace()?,
        lane: Some(lane.clone()),
        paused,
        actor: act::actor(args.why.actor.as_deref())?,
        reason: args.why.reason.clone(),
    };
    settings.open(printer).await?.hold(hold).await?;
    if printer.is_json() {
        printer.json(&serde_json::json!({ "lane": lane, "paused": paused }))?;
    } else {
        let status = if paused { "paused" } else { "resumed" };
        printer.line(&format!("lane {:?} is {status}", lane.as_str()))?;
    }
    Ok(Exit::Done)
}
