//! Sends log events to stderr.

use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::prelude::*;

use crate::args::{Args, Command, LogFormat};
use crate::background;
use crate::printer::Printer;

/// Installs the subscriber. `RUST_LOG` replaces the default filter.
pub(crate) fn install(args: &Args, printer: &Printer) {
    let mut filter = Targets::new()
        .with_default(LevelFilter::WARN)
        .with_targets([("acta", LevelFilter::INFO), ("orchestrator", LevelFilter::INFO)]);
    if matches!(args.command, Command::Worker(_) | Command::Demo(_)) {
        // A worker prints these events itself, and the failures of the demo are intended.
        filter = filter.with_target("acta::worker::runtime", LevelFilter::OFF);
    }
    match std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty()).map(|text| text.parse()) {
        Some(Ok(chosen)) => filter = chosen,
        Some(Err(error)) => printer.complain(&format!("warning: ignoring RUST_LOG ({error}); try RUST_LOG=acta=debug")),
        None => {}
    }
    let is_service = matches!(args.command, Command::Worker(_) | Command::Serve(_));
    let writer = if is_service { BoxMakeWriter::new(|| background::Log) } else { BoxMakeWriter::new(std::io::stderr) };
    let output = tracing_subscriber::fmt::layer().with_writer(writer).log_internal_errors(false);
    let registry = tracing_subscriber::registry().with(filter);
    match args.log_format {
        LogFormat::Text => registry.with(output.with_target(false)).init(),
        LogFormat::Json => registry.with(output.json().flatten_event(true).with_span_list(false)).init(),
    }
}
