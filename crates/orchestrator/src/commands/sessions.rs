//! `sessions`.

use acta::internal::sessions::{self, SignedIn};
use acta::internal::text::CountExt;
use anyhow::Result;

use crate::args::SessionsCommand;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn sessions(settings: &Settings, printer: &Printer, command: SessionsCommand) -> Result<Exit> {
    let ledger = settings.open(printer).await?;
    match command {
        SessionsCommand::List => printer.list(
            &sessions::list(&ledger).await?,
            "no sessions",
            &["PERSON", "GROUPS", "CREATED", "EXPIRES"],
            row,
        ),
        SessionsCommand::End { person, why, .. } => {
            let ended = sessions::end(&why.on(&ledger)?, person.as_deref()).await?;
            printer.result(&serde_json::json!({ "ended": ended }), &format!("ended {}", ended.of("session")))
        }
    }
}

fn row(SignedIn { person, groups, created_at, expires_at }: &SignedIn) -> Vec<String> {
    vec![person.to_string(), groups.join(","), created_at.to_string(), expires_at.to_string()]
}
