//! `copy` and `backup`: the whole ledger at once.

use std::path::{Path, PathBuf};

use acta::internal::tokens;
use acta_core::Error;
use acta_store::Address;
use anyhow::Result;

use crate::args::CopyArgs;
use crate::exit::{CliError, Exit};
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn copy(settings: &Settings, printer: &Printer, args: &CopyArgs) -> Result<Exit> {
    let (from, to): (Address, Address) = (args.from.parse()?, args.to.parse()?);
    let (from, to) = (from.absolute(), to.absolute());
    if from == to {
        return Err(CliError::new(Exit::Usage, "--from and --to are the same ledger").into());
    }
    if !from.exists().await? {
        return Err(CliError::new(Exit::NotFound, format!("there is no ledger at {from}")).into());
    }
    let source = settings.open_with_logs(&from).await?.storage();
    let names = (from.to_string(), to.to_string());
    if args.give_up {
        let target = if to.exists().await? { Some(settings.open_at(&to).await?) } else { None };
        source.abandon_copy(target.as_ref(), (&names.0, &names.1)).await?;
        printer.line(&format!("{from} accepts writes again"))?;
        if target.is_some() {
            printer.complain(&format!("delete {to}: the copy is incomplete"));
        }
        return Ok(Exit::Done);
    }
    let bar = super::doctor::job_progress("copying", source.job_count().await?)?;
    bar.tick();
    if !to.exists().await? {
        // Check first, so that a refused copy leaves no empty target.
        source.check_copy().await?;
    }
    let target = settings.open_at(&to).await?;
    let (namespaces, jobs) = source.copy_to(&target, (&names.0, &names.1), &|jobs| bar.inc(jobs)).await?;
    bar.finish_and_clear();
    if printer.is_json() {
        printer.json(&serde_json::json!({ "from": names.0, "to": names.1, "namespaces": namespaces, "jobs": jobs }))?;
    } else {
        printer.line(&format!("copied to {to}: jobs {jobs}, queues {namespaces}"))?;
        printer.complain(&format!(
            "{from} is now read-only; select the new ledger with --provider and --root or --database-url"
        ));
    }
    Ok(Exit::Done)
}

pub(crate) async fn backup(settings: &Settings, printer: &Printer, path: &Path) -> Result<Exit> {
    if !settings.address().exists().await? {
        return Err(CliError::new(Exit::NotFound, format!("there is no ledger at {}", settings.address())).into());
    }
    if path.exists() {
        let why = "already exists; choose a new folder for the backup";
        return Err(Error::invalid("path", &path.display().to_string(), why).into());
    }
    // A backup is a data folder that `--root` can open.
    let file = match settings.address() {
        Address::Sqlite(_) => path.join("acta.db"),
        // The PostgreSQL store refuses, and explains how to back up the database.
        Address::File(_) | Address::Postgres(_) => path.to_owned(),
    };
    let unreadable = if settings.address().backup_if_unmigrated(file.clone()).await? {
        Vec::new()
    } else {
        backup_and_mark(settings, printer, file).await?
    };
    if printer.is_json() {
        printer.json(&serde_json::json!({ "path": path.display().to_string() }))?;
    } else {
        printer.line(&format!(
            "backed up {} to {}; open the backup with --root",
            settings.address(),
            path.display()
        ))?;
    }
    Ok(super::unreadable(printer, &unreadable))
}

/// Marks the backup of a ledger with tokens, so that a restore warns of those that were revoked since.
async fn backup_and_mark(settings: &Settings, printer: &Printer, file: PathBuf) -> Result<Vec<Error>> {
    let ledger = settings.open(printer).await?;
    let (taken_at, unreadable) = (settings.now(), ledger.storage().backup(&file).await?);
    if tokens::were_revoked(&ledger).await.unwrap_or(false)
        || !tokens::list(&ledger).await.unwrap_or_default().is_empty()
    {
        let copy =
            if let Address::Sqlite(_) = settings.address() { Address::Sqlite(file) } else { Address::File(file) };
        let marked = async { anyhow::Ok(tokens::mark_backup(&settings.open_at(&copy).await?, taken_at).await?) };
        if let Err(error) = marked.await {
            printer.complain(&format!("warning: a restore will not remind you of the tokens revoked since: {error}"));
        }
    }
    Ok(unreadable)
}
