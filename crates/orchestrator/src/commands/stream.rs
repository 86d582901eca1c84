//! `jobs stream`.

use acta::{State, StreamEvent};
use anyhow::Result;

use crate::args::StreamArgs;
use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn stream(settings: &Settings, printer: &mut Printer, args: &StreamArgs) -> Result<Exit> {
    let (ledger, job) = super::find(settings, printer, &args.job).await?;
    let mut feed = ledger.jobs().stream(job.id()).after(args.after.as_deref()).with_children(args.children);
    let (mut text, mut exit) = (Text { printer, open_line: None }, Exit::Done);
    while let Some(event) = if args.follow { feed.next().await } else { feed.next_now().await }? {
        if args.follow && matches!(event, StreamEvent::End { state, .. } if state != State::Succeeded) {
            exit = Exit::Failed;
        }
        if printer.is_json() { printer.json(&event) } else { text.show(event, args.follow) }?;
    }
    text.end_line()?;
    Ok(exit)
}

/// Prints the values to stdout, and the rest to stderr.
struct Text<'p> {
    printer: &'p Printer,
    /// The job, step and name of the last text, unless that has ended its line.
    open_line: Option<String>,
}

impl Text<'_> {
    fn show(&mut self, event: StreamEvent, is_live: bool) -> Result<()> {
        let note = match event {
            StreamEvent::Data { job, step, stream, value, .. } => {
                let (source, text) =
                    (format!("{job} {step:?} {stream:?}"), serde_json::from_str::<String>(value.as_str()));
                if text.is_err() || self.open_line.as_ref() != Some(&source) {
                    self.end_line()?;
                }
                let Ok(text) = text else { return self.printer.json(&value) };
                if !text.is_empty() {
                    self.open_line = (!text.ends_with('\n')).then_some(source);
                }
                return self.printer.text(&text);
            }
            StreamEvent::Reset { step: Some(step), .. } => {
                format!("the step {step} runs again, and replaces its events")
            }
            StreamEvent::Reset { .. } => "the handler runs again, and replaces its last events outside steps".into(),
            StreamEvent::Progress { text, .. } if is_live => format!("progress: {text}"),
            StreamEvent::End { state, error, .. } if is_live => {
                format!("{state}{}", error.map_or_default(|error| format!(": {}", error.message)))
            }
            _ => return Ok(()),
        };
        self.end_line()?;
        self.printer.complain(&note);
        Ok(())
    }

    fn end_line(&mut self) -> Result<()> {
        self.open_line.take().map_or(Ok(()), |_| self.printer.text("\n"))
    }
}
