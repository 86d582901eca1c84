//! Watches the alerts and the imports, and delivers their events as jobs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use acta::internal::notifications::{self, Round};
use acta::outbox::Source;
use acta::{Ledger, Worker};
use acta_core::{Definition, Name, Result};
use acta_import::{Import, Imports};
use acta_ops::outbox::OutboxStatus;
use acta_store::health::Health;
use tokio::time::{Instant, sleep};

use super::recipient::{Recipient, SLOTS};

const INTERVAL: Duration = Duration::from_secs(5);
/// On a large ledger, the pause is this many times as long as the evaluation.
const REST_FACTOR: u32 = 20;

pub(super) async fn watch(ledger: Ledger, recipients: Vec<Arc<Recipient>>, outboxes: BTreeMap<Name, Arc<dyn Source>>) {
    let mut health = Health::new("watching the alerts");
    loop {
        let start = Instant::now();
        health.observe(evaluate(&ledger, &recipients, &outboxes).await);
        sleep((start.elapsed() * REST_FACTOR).clamp(INTERVAL, INTERVAL * 6)).await;
    }
}

async fn evaluate(
    ledger: &Ledger,
    recipients: &[Arc<Recipient>],
    outboxes: &BTreeMap<Name, Arc<dyn Source>>,
) -> Result<()> {
    let mut rounds = Vec::new();
    for recipient in recipients {
        rounds.push(Round::begin(ledger, &recipient.subscription).await);
    }
    let (mut alerts, mut readable) = (ledger.alerts().await?, Vec::new());
    for (name, source) in outboxes {
        let status = OutboxStatus::read(name.as_str(), &**source).await;
        alerts.extend(status.alerts());
        readable.extend(status.error.is_none().then_some(name.as_str()));
    }
    let follows_imports = recipients.iter().any(|recipient| recipient.subscription.imports);
    let imports = if follows_imports { Imports::of(ledger).list(None, usize::MAX).await } else { Ok(Vec::new()) };
    let imports = imports.map(|imports| imports.iter().filter_map(Import::as_finished).collect::<Vec<_>>());
    // One recipient's error does not hold up the others.
    let mut result = Ok(());
    for (round, recipient) in rounds.into_iter().zip(recipients) {
        result = result.and(
            async {
                round?
                    .finish(ledger, &alerts, &readable, imports.as_deref().ok(), |id, body| recipient.seal(id, body))
                    .await
            }
            .await,
        );
    }
    result.and(imports.map(drop))
}

pub(super) fn deliverer(ledger: &Ledger, recipients: &[Arc<Recipient>]) -> Result<Worker> {
    let mut worker = Worker::new(ledger, &notifications::queue().path()).concurrency(SLOTS * recipients.len());
    for recipient in recipients.iter().cloned() {
        let mut definition = Definition::new(recipient.subscription.job_name()?);
        // Short, so that another server soon takes over from one that was killed.
        definition.lease = Some(acta_core::Span::from_millis(30_000));
        worker = worker.handle_raw(definition, move |context| Arc::clone(&recipient).deliver(context));
    }
    Ok(worker)
}
