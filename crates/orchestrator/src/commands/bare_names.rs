//! Refuses a bare queue name, which here means a job queue, if it may mean another.

use acta::internal::BareName;
use acta_core::{Family, Namespace};
use anyhow::Result;
use clap::ArgMatches;

use crate::args::Command;
use crate::exit::{CliError, Exit};
use crate::settings::Settings;

/// The queues that a command line names without their kind.
pub(crate) fn named_in(matches: &ArgMatches) -> Vec<Namespace> {
    let ids: &[&str] = if matches.subcommand_name() == Some("queues") { &["queue", "name"] } else { &["queue"] };
    let mut innermost = matches;
    while let Some((_, inner)) = innermost.subcommand() {
        innermost = inner;
    }
    let values = ids.iter().filter_map(|id| innermost.try_get_raw(id).ok()?).flatten();
    // A worker's queue may have a weight.
    let names = values.filter_map(|value| value.to_str()?.split('=').next()).filter(|name| !name.contains('/'));
    names.filter_map(|name| Namespace::parse_as(name, Family::JobQueue).ok()).collect()
}

pub(super) async fn refuse_namesakes(settings: &Settings, command: &Command, queues: &[Namespace]) -> Result<()> {
    if queues.is_empty() || !command.uses_ledger() {
        return Ok(());
    }
    match find_doubt(settings, queues).await {
        Ok(None) => Ok(()),
        Ok(Some(refusal)) => Err(refusal.into()),
        // A worker waits for its server, and then warns.
        Err(_) if matches!(command, Command::Worker(_)) => Ok(()),
        Err(error) if error.downcast_ref().is_some_and(acta_core::Error::is_forbidden) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn find_doubt(settings: &Settings, queues: &[Namespace]) -> Result<Option<CliError>> {
    let ledger = settings.open_quietly().await?;
    for namespace in queues {
        if let BareName::Doubtful { message, hint } = BareName::of(&ledger.queue_at(namespace), |_| true).await? {
            return Ok(Some(CliError::new(Exit::NotFound, message).hint(hint)));
        }
    }
    Ok(None)
}
