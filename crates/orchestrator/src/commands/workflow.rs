//! `jobs graph`, `jobs children`, `jobs patch` and `jobs retry`

use acta::ops::{GraphNode, LinkQuery, LinkStatus, Relation};
use anyhow::Result;
use serde_json::json;

use crate::args::{ChildrenArgs, JobArgs, PatchArgs, RetryArgs};
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(super) async fn graph(settings: &Settings, printer: &mut Printer, job: &JobArgs) -> Result<Exit> {
    let (ledger, found) = super::find(settings, printer, job).await?;
    let graph = ledger.jobs().graph(found.id(), |_| true).await?;
    if printer.is_json() {
        return printer.json(&graph).map(|()| Exit::Done);
    }
    let number = |id: &acta::JobId| graph.nodes.iter().position(|node| node.id == *id).map_or(0, |index| index + 1);
    for GraphNode { id, state, name, label, children, .. } in &graph.nodes {
        let mut words = Vec::from_iter(label.clone().or_else(|| name.as_ref().map(ToString::to_string)));
        let edges = graph.edges.iter().filter(|edge| edge.to == *id);
        words.extend(
            edges.map(|edge| format!("{} #{}", if edge.child { "child of" } else { "after" }, number(&edge.from))),
        );
        if let Some(children) = children {
            let counts = children.by_status().into_iter().filter(|(_, count)| *count > 0);
            let counts: Vec<_> = counts.map(|(status, count)| format!("{count} {status}")).collect();
            words.push(format!("children: {}", counts.join(", ")));
        }
        let state =
            state.map_or(if settings.server().is_some() { "unknown" } else { "missing" }, acta_core::State::word);
        printer.line(format!("#{:<3} {state:<9}  {id}  {}", number(id), words.join("; ")).trim_end())?;
    }
    if graph.truncated {
        printer.complain("only the nearest 100 jobs are shown");
    }
    for node in graph.nodes.iter().filter(|node| node.folded) {
        printer.complain(&format!("hint: `orchestrator jobs children {}` lists all of its children", node.id));
    }
    Ok(Exit::Done)
}

pub(super) async fn children(settings: &Settings, printer: &mut Printer, args: &ChildrenArgs) -> Result<Exit> {
    let (ledger, found) = super::find(settings, printer, &args.job).await?;
    let status: Option<LinkStatus> = serde_json::from_value(json!(args.status))?;
    let query = LinkQuery::new(found.id().clone(), Relation::Children).status(status);
    let mut results =
        ledger.relaying().jobs().related(if printer.is_json() { query } else { query.without_payloads() });
    while let Some(child) = results.next().await? {
        if printer.is_json() {
            printer.json(&child)?;
        } else {
            let key = child.key.map_or_default(|key| format!("  {key}"));
            let failure =
                child.exception.map(|failure| format!("  {}", failure.message.lines().next().unwrap_or_default()));
            printer.line(&format!("{:<10}  {}{key}{}", child.status, child.id, failure.unwrap_or_default()))?;
        }
    }
    Ok(Exit::Done)
}

pub(super) async fn patch(settings: &Settings, printer: &mut Printer, args: &PatchArgs) -> Result<Exit> {
    let query = args.which.filter(settings, 1)?;
    let counts = settings.open(printer).await?.jobs().count_patch(&args.patch, query).await?;
    printer.result(&counts, &format!("old {}, undecided {}, new {}", counts.old, counts.undecided, counts.new))?;
    if counts.undecided > 0 && args.which.until.is_none() {
        printer.complain("hint: --job-name, and --until with the end of the deploy, leave out jobs that cannot be old");
    }
    Ok(Exit::Done)
}

pub(super) async fn retry(settings: &Settings, printer: &mut Printer, args: &RetryArgs) -> Result<Exit> {
    let (ledger, found) = super::find(settings, printer, &args.job).await?;
    let outcome = args.why.on(&ledger)?.jobs().retry(found.id()).await?;
    let exits: Vec<_> = outcome.refusals.iter().map(|(_, error)| super::act::complain(printer, error)).collect();
    if outcome.changed + outcome.refused == 0 {
        printer.complain(&format!("{} is {}, and nothing in its workflow has failed", found.id(), found.state()));
    }
    if printer.is_json() {
        printer.json(&json!({ "changed": outcome.changed, "refused": outcome.refused }))?;
    } else {
        printer.line(&format!("restarted {}, refused {}", outcome.changed, outcome.refused))?;
    }
    Ok(exits.into_iter().next().unwrap_or(Exit::Done))
}
