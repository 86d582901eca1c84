//! The ledger behind the scenario's server, as a remote robot reaches it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use acta::Ledger;
use acta::internal::remote::{self, Transport, Undelivered};

struct Http {
    url: String,
    ledger_id: OnceLock<String>,
}

pub(crate) fn connect(url: &str, patience: Duration) -> Ledger {
    let transport = Box::new(Http { url: format!("{url}{}", remote::PATH), ledger_id: OnceLock::new() });
    remote::connect(transport, Arc::new(acta_core::SystemClock), patience, None).with_signs()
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
        &self.url
    }

    fn circle(&self) -> Option<String> {
        self.ledger_id.get().cloned()
    }

    async fn send(&self, message: Arc<[u8]>, timeout: Duration) -> Result<Vec<u8>, Undelivered> {
        let request = ureq::post(&self.url)
            .header("acta-ledger", "unknown")
            .config()
            .proxy(None)
            .timeout_global(Some(timeout))
            .build();
        let request = request.content_type(remote::MEDIA_TYPE).header("test-operation", operation(&message));
        let (sender, response) = tokio::sync::oneshot::channel();
        // The runtime would wait for a blocking task as it exits.
        std::thread::spawn(move || {
            let read = |sent: ureq::http::Response<ureq::Body>| {
                let id = sent.headers().get("acta-ledger").and_then(|id| id.to_str().ok()).map(String::from);
                sent.into_body().read_to_vec().map(|body| (id, body))
            };
            sender.send(request.send(&*message).and_then(read))
        });
        let answer = response.await.expect("the thread answers");
        let (id, body) = answer.map_err(|error| Undelivered::Unanswered(error.to_string()))?;
        if let Some(id) = id {
            self.ledger_id.get_or_init(|| id);
        }
        Ok(body)
    }
}
