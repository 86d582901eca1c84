//! The ledger behind the scenario's server, as a remote robot reaches it.

use std::sync::Arc;
use std::time::Duration;

use acta::Ledger;
use acta::internal::remote::{self, Transport, Undelivered};

struct Http(String);

pub(crate) fn connect(url: &str, patience: Duration) -> Ledger {
    let transport = Box::new(Http(format!("{url}{}", remote::PATH)));
    remote::connect(transport, Arc::new(acta_core::SystemClock), patience, None).at(&format!("{url} "))
}

/// The route that the other languages use for a call, by which the tests' proxy tells calls apart.
fn operation(message: &[u8]) -> &'static str {
    let text = String::from_utf8_lossy(message);
    match text.split('"').nth(3).unwrap_or_default() {
        "Add" => "items",
        "Claim" if !text.contains("claimant") => "claim",
        "Claim" | "Settle" => "settle",
        "Heartbeat" => "heartbeat",
        "Report" => "steps",
        "Spawn" => "children",
        _ => "other",
    }
}

#[async_trait::async_trait]
impl Transport for Http {
    fn place(&self) -> &str {
        &self.0
    }

    async fn send(&self, message: Arc<[u8]>, timeout: Duration) -> Result<Vec<u8>, Undelivered> {
        let request = ureq::post(&self.0).config().proxy(None).timeout_global(Some(timeout)).build();
        let request = request.content_type(remote::MEDIA_TYPE).header("test-operation", operation(&message));
        let (sender, response) = tokio::sync::oneshot::channel();
        // The runtime would wait for a blocking task as it exits.
        std::thread::spawn(move || {
            sender.send(request.send(&*message).and_then(|sent| sent.into_body().read_to_vec()))
        });
        response.await.expect("the thread answers").map_err(|error| Undelivered::Unanswered(error.to_string()))
    }
}
