//! The cursors and other parameters of the server's lists, on a SQLite ledger. No socket is opened.

use acta::Ledger;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde_json::{Value, json};
use tokio::runtime::Runtime;
use tower::ServiceExt as _;

struct Site {
    runtime: Runtime,
    router: Router,
    /// Each list's address, up to the part of its cursor that the fuzzer supplies.
    lists: Vec<String>,
    _folder: tempfile::TempDir,
}

thread_local! {
    static SITE: Site = Site::new();
}

impl Site {
    fn new() -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let folder = tempfile::tempdir().unwrap();
        let router = runtime.block_on(async {
            let ledger = Ledger::open(&format!("sqlite:{}", folder.path().join("acta.db").display())).await.unwrap();
            acta_server::Server::new(&ledger).allow_anonymous(true).router()
        });
        let mut site = Self { runtime, router, lists: Vec::new(), _folder: folder };
        let add = |item: Value| {
            let (status, added) =
                site.send("POST", "/queues/plain/q/items", &json!({ "items": [item] }).to_string()).unwrap();
            assert!(status.is_success(), "{added}");
            added["items"][0]["id"].clone()
        };
        let first = ["a", "b", "c"].map(|lane| add(json!({ "payload": { "n": lane }, "lane": lane })));
        let waiter = add(json!({ "payload": 1, "after": first }));
        let page = site.send("GET", "/jobs?limit=1", "").unwrap().1;
        // A cursor starts with a digest of its filter, which the fuzzer could not guess.
        let digest = &page["next"].as_str().unwrap()[..8];
        site.lists = vec![
            format!("/jobs?cursor={digest}"),
            format!("/ui/jobs?cursor={digest}"),
            format!("/jobs/{}/dependencies?cursor=", waiter.as_str().unwrap()),
            "/jobs?cursor=".into(),
            "/queues/plain/q/lanes?cursor=".into(),
            "/audit?cursor=".into(),
            "/ui/audit?cursor=".into(),
            "/ui/outbox?after=".into(),
            "/jobs/".into(),
        ];
        site
    }

    /// `None` if no client could send this address.
    fn send(&self, method: &str, address: &str, body: &str) -> Option<(StatusCode, Value)> {
        let request = Request::builder().method(method).uri(address).header("host", "localhost");
        let request = request.header("content-type", "application/json").body(Body::from(body.to_owned())).ok()?;
        self.runtime.block_on(async {
            let response = self.router.clone().oneshot(request).await.unwrap();
            let (status, body) = (response.status(), to_bytes(response.into_body(), usize::MAX).await.unwrap());
            Some((status, serde_json::from_slice(&body).unwrap_or_default()))
        })
    }
}

/// The first byte chooses a list. The rest is a cursor, and after an `&` further parameters.
pub(crate) fn check(input: &[u8]) {
    let Some((choice, rest)) = input.split_first() else { return };
    let (cursor, others) = rest.split_at(rest.iter().position(|byte| *byte == b'&').unwrap_or(rest.len()));
    SITE.with(|site| {
        let list = &site.lists[usize::from(choice.wrapping_sub(b'0')) % site.lists.len()];
        let address = format!("{list}{}{}", percent_encode(cursor, NON_ALPHANUMERIC), String::from_utf8_lossy(others));
        if let Some((status, answer)) = site.send("GET", &address, "") {
            assert!(!status.is_server_error(), "{address}: {status} {answer}");
            let is_stuck = answer["next"].as_str().is_some_and(|next| address.ends_with(&format!("?cursor={next}")));
            assert!(!is_stuck, "{address} is its own next page");
        }
    });
}
