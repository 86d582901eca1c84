//! `tokens`.

use acta_core::Name;
use acta_ops::tokens::{self, Token};
use anyhow::Result;

use crate::args::TokensCommand;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn tokens(settings: &Settings, printer: &Printer, command: TokensCommand) -> Result<Exit> {
    match command {
        TokensCommand::Create { name, role, queue, transactions, namespace, why } => {
            let (name, queues) = (Name::new("token", &name)?, [queue, transactions, namespace].concat());
            let token = Token { name: name.clone(), roles: role, queues, created_at: settings.now() };
            let secret =
                tokens::create(&settings.ledger(settings.open_or_make().await?), token, &why.author()?).await?;
            printer.complain("this token is shown only once; the server now requires tokens");
            printer.result(&serde_json::json!({ "name": name, "token": secret }), &secret)
        }
        TokensCommand::List => {
            let stored = tokens::list(&settings.ledger(settings.open(printer).await?)).await?;
            let all: Vec<_> = stored.into_iter().map(|stored| stored.token).collect();
            printer.list(&all, "no tokens", &["NAME", "ROLES", "QUEUES", "CREATED"], |token| {
                let roles: Vec<_> = token.roles.iter().map(|role| role.name()).collect();
                let queues: Vec<_> = token.queues.iter().map(ToString::to_string).collect();
                let queues = if queues.is_empty() { "all".into() } else { queues.join(",") };
                vec![token.name.to_string(), roles.join(","), queues, token.created_at.to_string()]
            })
        }
        TokensCommand::Revoke { name, why } => {
            tokens::revoke(&settings.ledger(settings.open(printer).await?), &name, &why.author()?).await?;
            printer.result(&serde_json::json!({ "name": name, "revoked": true }), &format!("revoked {name}"))
        }
    }
}
