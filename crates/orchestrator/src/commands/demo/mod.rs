//! `demo`: the server on a temporary ledger, with a made-up workload.

mod history;
mod jobs;
mod month_end;
mod onboarding;
mod shop;
mod workload;

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use acta_core::{Name, Span};
use anyhow::{Context, Result};
use serde_json::json;

use super::serve::serve;
use crate::args::{DemoArgs, ServeArgs};
use crate::exit::{CliError, Exit};
use crate::platform::Interrupts;
use crate::printer::Printer;
use crate::settings::{OutboxSettings, Settings};
use shop::Shop;

pub(crate) async fn demo(printer: &Printer, args: &DemoArgs) -> Result<Exit> {
    if args.process_item {
        tokio::time::sleep(Duration::from_millis(400)).await;
        return printer.line("the receipt matches its card payment").map(|()| Exit::Done);
    }
    if !args.listen.ip().is_loopback() {
        let message = format!("the demo has no sign-in, so it does not listen on {}", args.listen);
        return Err(CliError::new(Exit::Usage, message).hint("use a loopback address, such as 127.0.0.1:7878").into());
    }
    // Listen before creating the directory, so that a signal during the set-up cannot leave it behind.
    let mut interrupts = Interrupts::listen()?;
    let root = tempfile::Builder::new().prefix("acta-demo-").tempdir().context("cannot create a temporary ledger")?;
    let mut settings = Settings::temporary(root.path().into());
    let shop = Shop::create(&root.path().join("shop.db"))?;
    settings.outboxes.push(OutboxSettings { name: Some(Name::trusted("shop")), source: shop.url.clone(), table: None });
    write_processor(&settings.jobdefs())?;
    let next_number = tokio::select! {
        number = history::write(&settings) => number?,
        () = interrupts.next() => return Ok(Exit::Interrupted),
    };
    let ledger = settings.open_or_make().await?;
    printer.complain(&format!("The demo's ledger is in {}. Ctrl-C stops and deletes it.", root.path().display()));
    printer.complain("Some invoices and one outbox row fail on purpose. Open the address below to fix them.");
    let args = serve_args(args.listen);
    tokio::select! {
        exit = serve(&settings, printer, &args) => exit,
        Err(error) = workload::run(&ledger, shop, next_number) => Err(error),
    }
}

/// A jobdef for drains. It runs this binary, the only program that is certain to be installed.
fn write_processor(folder: &Path) -> Result<()> {
    let program = std::env::current_exe()?;
    let jobdef = json!({ "name": "check-receipt", "command": [program.to_string_lossy(), "demo", "--process-item"] });
    std::fs::create_dir(folder)?;
    Ok(std::fs::write(folder.join("check-receipt.json"), jobdef.to_string())?)
}

fn serve_args(listen: SocketAddr) -> ServeArgs {
    ServeArgs {
        listen,
        jobdefs: Vec::new(),
        allow_anonymous: true,
        robots: 0,
        outbox: Vec::new(),
        tls_cert: None,
        tls_key: None,
        grace: Span::from_millis(1_000),
        migrate: false,
        test_clock: false,
        no_api: false,
        no_scheduler: false,
        no_drains: false,
        no_relays: false,
        no_maintenance: false,
    }
}
