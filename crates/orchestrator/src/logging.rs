//! Sends log events to stderr, or to a private server's client.

use tracing::level_filters::LevelFilter;
use tracing::{Event, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::prelude::*;
use tracing_subscriber::registry::LookupSpan;

use crate::args::{Args, Command, LogFormat};
use crate::background::{Log, Stream};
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
    let writer = match args.command {
        Command::PrivateServer => BoxMakeWriter::new(|| Log(Stream::Out)),
        Command::Worker(_) | Command::Serve(_) => BoxMakeWriter::new(|| Log(Stream::Err)),
        _ => BoxMakeWriter::new(std::io::stderr),
    };
    let output = tracing_subscriber::fmt::layer().with_writer(writer).log_internal_errors(false);
    let registry = tracing_subscriber::registry().with(filter);
    match args.log_format {
        _ if matches!(args.command, Command::PrivateServer) => registry.with(output.event_format(ForClient)).init(),
        LogFormat::Text => registry.with(output.with_target(false)).init(),
        LogFormat::Json => registry.with(output.json().flatten_event(true).with_span_list(false)).init(),
    }
}

/// A line of JSON with the level and the text, which a client hands to its application's logger.
struct ForClient;

impl<S: Subscriber + for<'s> LookupSpan<'s>, N: for<'w> FormatFields<'w> + 'static> FormatEvent<S, N> for ForClient {
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut line: Writer<'_>,
        event: &Event<'_>,
    ) -> std::fmt::Result {
        let (level, mut message) = (event.metadata().level().min(&tracing::Level::DEBUG), String::new());
        context.format_fields(Writer::new(&mut message), event)?;
        writeln!(line, "{}", serde_json::json!({ "level": level.as_str().to_lowercase(), "message": message }))
    }
}
