//! An axum application that saves an order and its job in one sqlx transaction, and mounts the dashboard.
//!
//! ```sh
//! cargo run -p acta-server --example axum_sqlx
//! curl --json '{"customer": "c-17", "cents": 4200}' http://127.0.0.1:3000/orders
//! ```

use std::net::SocketAddr;

use acta::{Job, JobError, Ledger, Worker};
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use clap::Parser;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sqlx::SqlitePool;
use tokio_util::sync::CancellationToken;

const SCHEMA: &str = "CREATE TABLE IF NOT EXISTS orders (
    id INTEGER PRIMARY KEY, customer TEXT NOT NULL, cents INTEGER NOT NULL, invoice TEXT
)";

#[derive(Parser)]
struct Args {
    #[arg(long, default_value = "127.0.0.1:3000")]
    listen: SocketAddr,
    /// Holds both the orders and the ledger, so that one transaction covers them.
    #[arg(long, default_value = "sqlite:orders.db")]
    database: String,
}

/// The state that HTTP handlers and job handlers share.
#[derive(Clone)]
struct Shop {
    db: SqlitePool,
    ledger: Ledger,
}

#[derive(Deserialize)]
struct NewOrder {
    customer: String,
    cents: u32,
}

#[derive(Serialize, Deserialize)]
struct IssueInvoice {
    order: i64,
    customer: String,
}

impl Job for IssueInvoice {
    const NAME: &'static str = "issue-invoice";
    const QUEUE: &'static str = "invoices";

    /// A customer's invoices are issued in order.
    fn lane(&self) -> Option<String> {
        Some(self.customer.clone())
    }
}

async fn create_order(State(shop): State<Shop>, Json(new): Json<NewOrder>) -> (StatusCode, Json<Value>) {
    match save_order(&shop, new).await {
        Ok(saved) => (StatusCode::CREATED, Json(saved)),
        Err(error) if matches!(error.downcast_ref(), Some(acta::Error::Invalid { .. })) => {
            (StatusCode::BAD_REQUEST, Json(json!({ "error": error.to_string() })))
        }
        Err(error) => {
            eprintln!("could not save an order: {error:#}");
            (StatusCode::INTERNAL_SERVER_ERROR, Json(json!({ "error": "the order was not saved" })))
        }
    }
}

/// Commits both the order and its job, or neither.
async fn save_order(shop: &Shop, NewOrder { customer, cents }: NewOrder) -> anyhow::Result<Value> {
    let mut transaction = shop.db.begin_with("BEGIN IMMEDIATE").await?;
    let insert = sqlx::query("INSERT INTO orders (customer, cents) VALUES (?, ?)").bind(&customer).bind(cents);
    let order = insert.execute(&mut *transaction).await?.last_insert_rowid();
    let (job, wake) = shop.ledger.enqueue_in(&mut *transaction, &IssueInvoice { order, customer }).await?;
    transaction.commit().await?;
    wake.send().await;
    Ok(json!({ "order": order, "job": job.id }))
}

/// A job may run more than once, so the update is idempotent.
async fn issue_invoice(shop: Shop, job: IssueInvoice) -> Result<String, JobError> {
    let invoice = format!("INV-{:05}", job.order);
    sqlx::query("UPDATE orders SET invoice = ? WHERE id = ?").bind(&invoice).bind(job.order).execute(&shop.db).await?;
    Ok(invoice)
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let ledger = Ledger::open(&args.database).await?;
    let shop = Shop { db: SqlitePool::connect(&args.database).await?, ledger: ledger.clone() };
    sqlx::query(SCHEMA).execute(&shop.db).await?;

    let shutdown = CancellationToken::new();
    let dashboard =
        acta_server::Server::new(&ledger).allow_anonymous(args.listen.ip().is_loopback()).shutdown(shutdown.clone());
    let app = Router::new()
        .route("/orders", post(create_order))
        .nest("/admin/acta", dashboard.router())
        .with_state(shop.clone());
    let worker = Worker::new(&ledger, IssueInvoice::QUEUE)
        .handle(move |job, _context| issue_invoice(shop.clone(), job))
        .run(shutdown.clone().cancelled_owned());

    let listener = tokio::net::TcpListener::bind(args.listen).await?;
    println!("dashboard: http://{}/admin/acta", listener.local_addr()?);
    let server = axum::serve(listener, app).with_graceful_shutdown(async move {
        acta::shutdown_signal().await;
        shutdown.cancel();
    });
    tokio::try_join!(async { anyhow::Ok(server.await?) }, async { anyhow::Ok(worker.await?) })?;
    Ok(())
}
