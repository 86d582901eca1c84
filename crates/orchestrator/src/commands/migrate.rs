//! `migrate`: creates or upgrades the ledger's schema.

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
            None => printer.complain(&format!("{address} is current: there is nothing to run")),
        }
        return Ok(Exit::Done);
    }
    let (status, migrations) = if args.dry_run {
        ("would be applied", address.pending().await?.migrations)
    } else {
        ("applied", address.migrate().await?)
    };
    for migration in &migrations {
        printer.line(&format!("{status}: {} {}", migration.version, migration.name))?;
    }
    if migrations.is_empty() {
        printer.line(&format!("{address} is current"))?;
    }
    Ok(Exit::Done)
}
