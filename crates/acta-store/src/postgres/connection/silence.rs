//! Distinguishes an unresponsive connection from a slow statement.
//!
//! After a failover, a TCP forwarder may keep old connections open and never answer on them. Keepalives reach only the
//! forwarder, and a plain timeout would also end statements that are making progress. So a new connection asks the server.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};

use super::connector::Connector;
use super::url::CONNECT_TIMEOUT;
use crate::postgres::session::{params, statement};

/// How long a connection may be quiet before the server is asked.
const QUIET: Duration = Duration::from_secs(8);
/// The time allowed for a statement or its response to be in transit.
const TRANSIT: Duration = Duration::from_secs(2);

/// When a connection last had something to send or receive.
#[derive(Clone)]
pub(crate) struct Traffic(Arc<Mutex<Instant>>);

impl Traffic {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    pub(crate) fn note(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    fn last(&self) -> Instant {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns once the statement that was `sent` can no longer get a response. While the server is unreachable, a new
    /// connection would not help, so this keeps waiting.
    pub(crate) async fn silence(&self, connector: &Connector, sent: Instant) {
        loop {
            let last = self.last();
            sleep(QUIET.saturating_sub(last.max(sent).elapsed())).await;
            if self.last() != last {
                continue;
            }
            let is_lost = Box::pin(is_executing(connector, sent)).await == Some(false);
            sleep(if is_lost { TRANSIT } else { QUIET }).await;
            if is_lost && self.last() == last {
                return;
            }
        }
    }
}

/// Whether the server is running a statement that could be the one that was `sent`. `None` if it does not respond.
async fn is_executing(connector: &Connector, sent: Instant) -> Option<bool> {
    let (client, transport) = connector.find_server().await.ok()?;
    let (shortest, longest) = (TRANSIT.as_secs_f64(), (sent.elapsed() + TRANSIT).as_secs_f64());
    let ages = params![shortest => FLOAT8, longest => FLOAT8];
    let answer = async {
        tokio::select! {
            row = client.query_typed_one(statement!("is_executing"), ages) => row.ok()?.try_get(0).ok(),
            _ = transport => None,
        }
    };
    timeout(CONNECT_TIMEOUT, answer).await.ok()?
}
