//! `tokens`.

use acta::internal::tokens::{self, Token};
use acta_core::{Name, Timestamp};
use anyhow::Result;

use crate::args::TokensCommand;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn tokens(settings: &Settings, printer: &Printer, command: TokensCommand) -> Result<Exit> {
    match command {
        TokensCommand::Create { name, grant, expires, role, queue: queues, why } => {
            let name = Name::new("token", &name)?;
            let created_at = settings.now();
            let expires_at =
                expires.map(|text| acta_ops::items::timestamp("--expires", &text, created_at, 1)).transpose()?;
            let token = Token { name: name.clone(), roles: role, queues, created_at, grants: grant, expires_at };
            let secret = tokens::create(&why.on(&settings.open_or_make().await?)?, token).await?;
            printer.complain("this token is shown only once; the server now requires tokens");
            printer.result(&serde_json::json!({ "name": name, "token": secret }), &secret)
        }
        TokensCommand::List => {
            let ledger = settings.open(printer).await?;
            if let Some(warning) = tokens::restore_warning(&ledger).await? {
                printer.complain(&format!("warning: {warning}"));
            }
            let stored = tokens::list(&ledger).await?;
            let all: Vec<_> = stored.into_iter().map(|stored| stored.token).collect();
            printer.list(&all, "no tokens", &["NAME", "ROLES", "QUEUES", "CREATED", "GRANTS", "EXPIRES"], |token| {
                row(token, settings.now())
            })
        }
        TokensCommand::Revoke { name, why } => {
            let ledger = why.on(&settings.open(printer).await?)?;
            tokens::revoke(&ledger, &name).await?;
            for status in ledger.schedules().await? {
                if status.stored_by.is_some_and(|token| token.as_str() == name) && !status.paused {
                    let schedule = status.schedule.name;
                    printer.complain(&format!(
                        "warning: its schedule {schedule} still fires; `schedules delete {schedule}` ends it"
                    ));
                }
            }
            printer.result(&serde_json::json!({ "name": name, "revoked": true }), &format!("revoked {name}"))
        }
    }
}

fn row(token: &Token, now: Timestamp) -> Vec<String> {
    fn joined(values: impl IntoIterator<Item = impl ToString>, empty: &str) -> String {
        let values: Vec<_> = values.into_iter().map(|value| value.to_string()).collect();
        if values.is_empty() { empty.into() } else { values.join(",") }
    }
    vec![
        token.name.to_string(),
        joined(token.roles.iter().map(|role| role.name()), "-"),
        joined(&token.queues, if token.roles.is_empty() { "-" } else { "all" }),
        token.created_at.to_string(),
        joined(&token.grants, "-"),
        if token.is_expired(now) { "expired".into() } else { joined(token.expires_at, "never") },
    ]
}
