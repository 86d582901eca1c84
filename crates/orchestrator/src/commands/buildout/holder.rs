//! `buildout start`, `heartbeat`, `progress`, `attach`, `complete`, `fail` and `release`: updates to a claimed item.

use std::path::PathBuf;

use acta::Ledger;
use acta::ops::{Attachment, JobView, Renewal};
use acta_core::interface::{Claimant, Failure, JobUpdate, Outcome};
use acta_core::model::FailureKind;
use acta_core::{Json, Label, Span};
use anyhow::Result;
use serde::Serialize;

use crate::args::{AttachArgs, FailArgs, HeartbeatArgs, HolderArgs};
use crate::exit::{CliError, Exit};
use crate::files::LocalFile;
use crate::printer::Printer;
use crate::settings::Settings;

/// JSON output: a result with the item's id.
#[derive(Serialize)]
struct ItemOutput<'a, T> {
    id: &'a acta_core::JobId,
    #[serde(flatten)]
    result: T,
}

fn claimant(args: &HolderArgs) -> Result<Claimant> {
    let robot = args.robot.as_deref().map(|robot| Label::new("robot", robot)).transpose()?;
    Ok(Claimant { fence: args.fence, robot })
}

impl TryFrom<&FailArgs> for Outcome {
    type Error = anyhow::Error;

    fn try_from(args: &FailArgs) -> Result<Self> {
        let kind = if args.business { FailureKind::Business } else { FailureKind::System };
        Ok(Self::Failed(Failure {
            code: args.code.clone(),
            details: args.details.as_deref().map(Json::new).transpose()?,
            retry_after: args.retry_after.as_deref().map(str::parse::<Span>).transpose()?,
            ..Failure::new(kind, args.reason.clone())
        }))
    }
}

/// Ends a claim.
pub(crate) async fn settle(
    settings: &Settings,
    printer: &mut Printer,
    args: &HolderArgs,
    files: &[PathBuf],
    outcome: Outcome,
) -> Result<Exit> {
    let (claimant, files) = (claimant(args)?, LocalFile::all(files)?);
    let (ledger, found) = crate::commands::find_outline(settings, printer, &args.id).await?;
    if claimant.fence.is_none() && found.job.standing.lost_leases > 0 && found.job.standing.claimed_by == claimant.robot
    {
        let message = format!("{} has lost a lease, so its robot's name may mean an earlier claim", found.id());
        return Err(CliError::new(Exit::ClaimFailure, message).hint("pass the --fence that the claim printed").into());
    }
    if matches!(outcome, Outcome::Succeeded(Some(_)))
        && !ledger.encrypts()
        && let Ok(job) = ledger.jobs().get(found.id()).await
    {
        // The output of an encrypted job must not be stored as plain text.
        ledger.encryption().decrypt(job.payload())?;
    }
    for file in &files {
        attach_one(&ledger, &found, &claimant, file).await?;
    }
    let (id, claims) = (found.id(), ledger.queue_at(&found.namespace).claims());
    let result = claims.settle_one(id, claimant, outcome).await?;
    let again = result.run_at.map_or_default(|at| format!(", next attempt at {at}"));
    printer.result(&ItemOutput { id, result }, &format!("{id}: {}{again}", result.state))
}

async fn attach_one(ledger: &Ledger, found: &JobView, claimant: &Claimant, file: &LocalFile) -> Result<Attachment> {
    file.attach(&ledger.queue_at(&found.namespace).claims(), found.id(), claimant.clone()).await
}

/// Adds files as results.
pub(crate) async fn attach(settings: &Settings, printer: &mut Printer, args: &AttachArgs) -> Result<Exit> {
    let (claimant, files) = (claimant(&args.holder)?, LocalFile::all(&args.files)?);
    let (ledger, found) = crate::commands::find_outline(settings, printer, &args.holder.id).await?;
    for file in &files {
        let attached = attach_one(&ledger, &found, &claimant, file).await?;
        printer.result(&attached, &format!("{}: attached {}", found.id(), attached.name))?;
    }
    Ok(Exit::Done)
}

/// Records that an item has started or made progress.
pub(crate) async fn report(
    settings: &Settings,
    printer: &mut Printer,
    args: &HolderArgs,
    update: JobUpdate,
) -> Result<Exit> {
    let claimant = claimant(args)?;
    let (ledger, found) = crate::commands::find_outline(settings, printer, &args.id).await?;
    let (id, claims) = (found.id(), ledger.queue_at(&found.namespace).claims());
    claims.report(id, claimant, update).await?;
    let state = ledger.jobs().outline(id).await?.state();
    if printer.is_json() {
        printer.json(&serde_json::json!({ "id": id, "state": state }))?;
    } else {
        printer.line(&format!("{id}: {state}"))?;
    }
    Ok(Exit::Done)
}

/// Extends a lease.
pub(crate) async fn heartbeat(settings: &Settings, printer: &mut Printer, args: &HeartbeatArgs) -> Result<Exit> {
    let claimant = claimant(&args.holder)?;
    let lease = args.lease.as_deref().map(str::parse::<Span>).transpose()?;
    let (ledger, found) = crate::commands::find_outline(settings, printer, &args.holder.id).await?;
    let (id, claims) = (found.id(), ledger.queue_at(&found.namespace).claims());
    for beat in claims.heartbeat(Renewal::new(vec![(id.clone(), claimant)], lease)).await? {
        let beat = beat?;
        if printer.is_json() {
            printer.json(&ItemOutput { id, result: beat })?;
            continue;
        }
        printer.line(&format!("{id}: lease extended until {}", beat.lease_expires_at))?;
        if beat.cancel_requested {
            printer.complain("cancellation requested: stop work, then complete, fail or release the item");
        }
    }
    Ok(Exit::Done)
}
