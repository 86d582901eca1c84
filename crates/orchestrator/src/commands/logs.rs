//! `jobs logs`.

use anyhow::Result;

use crate::args::JobArgs;
use crate::exit::{CliError, Exit};
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn logs(settings: &Settings, printer: &mut Printer, job: &JobArgs) -> Result<Exit> {
    let (ledger, found) = super::find(settings, printer, job).await?;
    let id = &found.job.identity.id;
    let text = ledger.jobs().log(id, 0).await?;
    if text.is_empty() && (found.job.detail.started_at.is_none() || found.job.identity.name.is_none()) {
        return Err(CliError::new(Exit::NotFound, format!("{id} has no log"))
            .hint("no robot has started it or written output")
            .into());
    }
    printer.log(&text)?;
    Ok(Exit::Done)
}
