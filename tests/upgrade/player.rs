//! A Rust worker that `tests/upgrade/build` compiles against the previous release. It ends when it is idle.

mod relay;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let ledger = acta::Ledger::open(&std::env::var("ACTA_LEDGER")?).await?;
    let worker = acta::Worker::new(&ledger, "plain/q").handle(relay::relay).until_idle();
    Ok(worker.run(acta::shutdown_signal()).await?)
}
