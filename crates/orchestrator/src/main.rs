//! `orchestrator`: job queues on a durable ledger, from the command line.

mod args;
mod background;
mod commands;
mod detached;
mod exit;
mod files;
mod http;
mod jobdef;
mod logging;
mod owner_secret;
mod parent;
mod platform;
mod printer;
mod remote;
mod robot;
mod settings;

use std::process::ExitCode;

use anyhow::Result;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, FromArgMatches};

use args::Args;
use exit::Exit;
use printer::Printer;
use settings::Settings;

fn main() -> ExitCode {
    let parsed = Args::command()
        .try_get_matches()
        .and_then(|matches| Args::from_arg_matches(&matches).map(|args| (args, matches)));
    let (args, matches) = match parsed {
        Ok(parsed) => parsed,
        Err(mut error) => {
            if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand) {
                error = args::help::by_task().try_get_matches().err().unwrap_or(error);
            }
            args::help::answer_guess(&mut error);
            redact_arguments(&mut error);
            let _ = error.print();
            return if error.use_stderr() { Exit::Usage.into() } else { Exit::Done.into() };
        }
    };
    let mut printer = Printer::new(args.json, args.log_format);
    logging::install(&args, &printer);
    let outcome = Settings::of(&args, &matches).and_then(|settings| run(&settings, args, &matches, &mut printer));
    background::finish();
    match outcome {
        Ok(exit) => exit.into(),
        Err(error) => exit::report(&error, &mut printer).into(),
    }
}

fn run(settings: &Settings, args: Args, matches: &clap::ArgMatches, printer: &mut Printer) -> Result<Exit> {
    let mut builder = if args.command.is_server() {
        tokio::runtime::Builder::new_multi_thread()
    } else {
        tokio::runtime::Builder::new_current_thread()
    };
    let runtime = builder.enable_all().build()?;
    runtime.block_on(commands::run(settings, args.command, &commands::bare_names::named_in(matches), printer))
}

/// Redacts the argument that a usage error quotes, which may be a database URL in the wrong position.
fn redact_arguments(error: &mut clap::Error) {
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidValue, ContextKind::InvalidSubcommand] {
        if let Some(ContextValue::String(text)) = error.get(kind)
            && (text.contains("://") || text.contains("password="))
        {
            error.insert(kind, ContextValue::String(acta_store::redacted(text)));
        }
    }
}
