//! The identity provider through which people sign in.

use std::sync::Arc;

use acta::internal::sessions::{Person, SessionPolicy};
use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::problem::Problem;

/// A provider that hangs must not use up the threads on which the ledger works.
const MAX_CALLS: usize = 16;

/// The provider's side of the authorization code flow. Its calls may block.
pub trait IdentityProvider: Send + Sync {
    /// The address at which a person signs in. With `asks_again`, they can choose another account than their last.
    fn address(&self, attempt: &Attempt, asks_again: bool) -> Result<String, String>;
    /// Redeems the code, and verifies whom it stands for.
    fn identify(&self, attempt: &Attempt, code: &str) -> Result<Person, String>;
}

/// The random values that tie a provider's answer to one browser.
#[derive(Clone, Serialize, Deserialize)]
pub struct Attempt {
    /// Names the attempt in the answer.
    pub state: String,
    /// The ID token must repeat it.
    pub nonce: String,
    /// For PKCE.
    pub verifier: String,
    /// The page to show afterwards.
    pub(crate) page: String,
}

/// How people sign in.
pub struct SignIn {
    provider: Arc<dyn IdentityProvider>,
    pub(crate) policy: SessionPolicy,
    /// The router's address for people, without a slash at its end.
    pub(crate) url: String,
    calls: Arc<Semaphore>,
}

impl SignIn {
    /// `url` is the address at which people reach the router.
    pub fn new(provider: Arc<dyn IdentityProvider>, policy: SessionPolicy, url: String) -> Self {
        Self { provider, policy, url, calls: Arc::new(Semaphore::new(MAX_CALLS)) }
    }

    /// The cause of a failure goes only to the log, because the caller is a stranger.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&dyn IdentityProvider) -> Result<T, String> + Send + 'static,
    ) -> Result<T, Problem> {
        let permit = Arc::clone(&self.calls).acquire_owned().await.map_err(Problem::internal)?;
        let provider = Arc::clone(&self.provider);
        let (answer, _) =
            tokio::task::spawn_blocking(move || (call(&*provider), permit)).await.map_err(Problem::internal)?;
        answer.map_err(|error| {
            tracing::warn!(error, "a sign-in has failed");
            let detail =
                "the identity provider gave no valid answer, and the server's log says why; try again, or use a token";
            Problem::new(StatusCode::BAD_GATEWAY, detail)
        })
    }
}
