//! The live part of the demo: a producer, workers and schedules.

use std::future::pending;
use std::time::Duration;

use acta::{Job, Ledger, Schedule, Scheduler, Worker};
use anyhow::Result;
use futures_util::TryFutureExt;
use futures_util::future::try_join_all;

use super::jobs::{Invoice, Report, Shipment, scatter, work};
use super::shop::Shop;
use super::{month_end, onboarding};

/// Runs until it fails or is dropped. Nothing needs a graceful end, because the ledger is deleted.
pub(super) async fn run(ledger: &Ledger, shop: Shop, first_number: u64) -> Result<()> {
    let ticker = Report { period: "today".into() };
    ledger.enqueue(&ticker).await?;
    let workers = [
        invoice_worker(ledger).named("billing-1"),
        invoice_worker(ledger).named("billing-2"),
        simple_worker::<Shipment>(ledger, "printing the shipping label").named("warehouse"),
        simple_worker::<Report>(ledger, "adding up the sales").named("reporting"),
        month_end::worker(ledger).named("month-end"),
        onboarding::worker(ledger).named("accounts-2"),
    ];
    let workers = workers.map(|worker| worker.concurrency(2).heartbeat(Duration::from_secs(3)).run(pending()));
    let scheduler = Scheduler::new(ledger)
        .schedule(Schedule::new("sales-ticker", "@every 30s", &ticker)?)
        .schedule(Schedule::new("weekly-sales", "0 6 * * MON", &Report { period: "last week".into() })?);
    tokio::try_join!(
        try_join_all(workers).err_into(),
        scheduler.run(pending()).err_into(),
        month_end::start(ledger),
        produce(ledger, shop, first_number)
    )?;
    Ok(())
}

async fn produce(ledger: &Ledger, shop: Shop, mut number: u64) -> Result<()> {
    loop {
        shop.place_order(number)?;
        ledger.enqueue(&Invoice::new(number)).await?;
        tokio::time::sleep(Duration::from_millis(500 + scatter(number, 4_001))).await;
        number += 1;
    }
}

fn invoice_worker(ledger: &Ledger) -> Worker {
    let ledger = ledger.clone();
    Worker::new(&ledger, Invoice::QUEUE).handle(move |invoice: Invoice, context| invoice.post(context, ledger.clone()))
}

fn simple_worker<J: Job>(ledger: &Ledger, activity: &'static str) -> Worker {
    let ledger = ledger.clone();
    Worker::new(&ledger, J::QUEUE).handle(move |_: J, context| {
        let ledger = ledger.clone();
        async move { work(&context, &ledger, activity).await }
    })
}
