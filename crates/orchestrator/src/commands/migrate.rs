//! `migrate`: creates or upgrades the ledger's schema, and finalizes an upgrade.

use acta::Format;
use acta_store::MigrateOptions;
use anyhow::Result;

use crate::args::MigrateArgs;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn migrate(settings: &Settings, printer: &Printer, args: &MigrateArgs) -> Result<Exit> {
    let address = settings.address();
    if args.sql {
        match address.migration_script().await? {
            Some(script) => printer.script(&script)?,
            None if address.pending().await?.is_required => {
                printer.complain("a file ledger has no SQL; run `orchestrator migrate` without --sql");
            }
            None => printer.complain(&format!("{address} is current: there is nothing to run")),
        }
        return Ok(Exit::Done);
    }
    let (status, migrations, is_refused) = if args.dry_run {
        let pending = address.pending().await?;
        ("would be applied", pending.migrations, pending.is_required)
    } else {
        ("applied", address.migrate_with(&MigrateOptions::default().force(args.force)).await?, false)
    };
    for migration in &migrations {
        printer.line(&format!("{status}: {} {}", migration.version, migration.name))?;
    }
    if migrations.is_empty() && is_refused {
        printer.line(&format!("format {} would be recorded", Format::CURRENT))?;
    } else if migrations.is_empty() {
        printer.line(&format!("{address} is current"))?;
    }
    if address.exists().await? && !is_refused {
        finish(settings, printer, args).await?;
    }
    Ok(Exit::Done)
}

/// Finalizes if asked to, and prints which formats the ledger admits unless that is the default.
async fn finish(settings: &Settings, printer: &Printer, args: &MigrateArgs) -> Result<()> {
    let ledger = settings.open_or_make().await?;
    let storage = ledger.storage();
    let format = if args.finalize && !args.dry_run {
        args.why.on(&ledger)?.storage().finalize(args.force).await?
    } else {
        storage.format().await?
    };
    if args.dry_run || args.finalize || format != Format::default() {
        printer.complain(&format!("the ledger has {format}; this release has format {}", Format::CURRENT));
    }
    if args.dry_run {
        for process in storage.processes().await? {
            printer.complain(&format!("running: {process}"));
        }
    }
    if args.dry_run && args.finalize {
        storage.check_finalize().await?;
    }
    if format.version < Format::CURRENT {
        printer.complain("`orchestrator migrate` records this release's format");
    } else if format.oldest < Format::CURRENT {
        printer.complain("once all older processes are replaced, `orchestrator migrate --finalize` shuts them out");
    }
    Ok(())
}
