//! `jobs explain`

use acta_core::explain::{Explanation, Reason};
use anyhow::Result;

use crate::exit::Exit;
use crate::printer::Printer;
use crate::settings::Settings;

pub(crate) async fn explain(settings: &Settings, printer: &mut Printer, id: &str) -> Result<Exit> {
    let (store, found) = super::find(settings, printer, id).await?;
    let diagnosis = acta_ops::explain::diagnose(&settings.ledger(store), &found).await?;
    let explanation = &diagnosis.explanation;
    if printer.is_json() {
        printer.json(&diagnosis)?;
        return Ok(Exit::Done);
    }
    printer.line(&format!("{} is {}: {}", explanation.id, explanation.state, reason(explanation)))?;
    if let Some(since) = explanation.since {
        printer.line(&format!("since    {since}"))?;
    }
    if let Some(until) = explanation.until {
        printer.line(&format!("until    {until}"))?;
    }
    if let Some(blocker) = &explanation.blocker {
        let mut text = format!("blocker  {}, {}", blocker.id, blocker.state);
        let mut add = |before: &str, value: Option<String>| {
            text.extend(value.map(|value| format!("{before}{value}")));
        };
        add(", claimed by ", blocker.holder.as_ref().map(ToString::to_string));
        add(" since ", blocker.since.map(|since| since.to_string()));
        add(" until ", blocker.until.map(|until| until.to_string()));
        add(", paused", blocker.paused.then(String::new));
        printer.line(&text)?;
    }
    for cause in diagnosis.causes.iter().filter(|_| diagnosis.causes.len() > 1) {
        printer.line(&format!("cause    {}", cause.message))?;
    }
    printer.line(&format!("advice   {}", explanation.advice))?;
    Ok(Exit::Done)
}

fn reason(explanation: &Explanation) -> &'static str {
    match explanation.reason {
        Reason::Next => "it is first in its queue",
        Reason::BehindOthers => "other ready jobs are ahead of it",
        Reason::BehindHead => "an earlier job in its lane has not finished",
        Reason::QueuePaused => "its queue is paused",
        Reason::LanePaused => "its lane is paused",
        Reason::Paused => "it is paused",
        Reason::Deferred => "it is scheduled for later",
        Reason::WaitingForSignal => "it is waiting for a signal",
        Reason::Expired => "it has expired",
        Reason::Held => "a robot has claimed it",
        Reason::LeaseLapsed => "its lease has expired",
        Reason::Ended => "it has finished",
    }
}
