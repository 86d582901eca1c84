//! `--server`: the address, the token, and the HTTP transport to a server.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use acta::Ledger;
use acta::internal::remote::{self, Transport, Undelivered};
use acta_core::{Clock, Error, Label};
use anyhow::Result;
use axum::body::Bytes;
use axum::http::{HeaderValue, StatusCode, Uri};
use reqwest::Client;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::exit::{CliError, Exit};
use crate::{http, owner_secret};

const TOKEN_VARIABLE: &str = "ACTA_TOKEN";
const LEDGER_HEADER: &str = "acta-ledger";
/// Bounds the memory that a wrong address can cost. A page of jobs is far smaller.
const MAX_ANSWER_BYTES: usize = 512 << 20;

/// How long a response may take once it has begun.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(35);

/// The server to use instead of a local ledger.
#[derive(Debug)]
pub(crate) struct ServerSettings {
    /// The base URL, without a trailing slash.
    pub(crate) url: String,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) patience: Duration,
}

/// Checks a server's URL. An error does not repeat it, since it may hold a secret.
pub(crate) fn base_url(text: &str) -> Result<String> {
    let is_plain = |url: Uri| {
        matches!(url.scheme_str(), Some("http" | "https"))
            && url.host().is_some_and(|host| !host.is_empty())
            && !text.contains(['@', '?', '#'])
    };
    if !text.parse().is_ok_and(is_plain) {
        let hint = "write it like https://HOST:7878 or https://HOST/PATH, and put the token in ACTA_TOKEN";
        return Err(CliError::new(Exit::Usage, "the server's URL is not valid").hint(hint).into());
    }
    Ok(text.trim_end_matches('/').into())
}

fn unusable(path: &Path, why: impl std::fmt::Display) -> CliError {
    CliError::new(Exit::Usage, format!("{}: {why}", path.display()))
}

impl ServerSettings {
    /// Opens the ledger behind the server. `worker` is this process's worker name, if it is a worker.
    pub(crate) fn connect(&self, clock: Arc<dyn Clock>, worker: Option<Label>) -> Result<Ledger> {
        let url: Uri = format!("{}{}", self.url, remote::PATH).parse()?;
        let authorization = self.authorization()?;
        if authorization.is_some() && url.scheme_str() == Some("http") && !http::is_local(&url) {
            static WARNED: std::sync::Once = std::sync::Once::new();
            WARNED.call_once(|| tracing::warn!("the token goes to {} unencrypted; use https", self.url));
        }
        let pool = Mutex::new((authorization.clone(), http::client(&url, self.ca_file.as_deref())?));
        let connection = Connection {
            place: self.url.clone(),
            url,
            authorization,
            ca_file: self.ca_file.clone(),
            pool,
            ledger_id: OnceLock::new(),
            has_answered: false.into(),
        };
        Ok(remote::connect(Box::new(connection), clock, self.patience, worker).with_signs())
    }

    /// Reads a route of the HTTP API.
    pub(crate) async fn get<T: DeserializeOwned>(&self, route: &str) -> Result<T> {
        let url: Uri = format!("{}{route}", self.url).parse()?;
        let (url, authorization) = or_owners(&url, self.authorization()?);
        let mut request = http::client(&url, self.ca_file.as_deref())?.get(url.to_string()).timeout(DOWNLOAD_TIMEOUT);
        if let Some(authorization) = authorization {
            request = request.header("authorization", authorization);
        }
        let unavailable = |why: String| Error::Unavailable { place: self.url.clone(), why };
        let response = request.send().await.map_err(|error| unavailable(http::describe(&error)))?;
        if !response.status().is_success() {
            return Err(unavailable(format!("it answered {}", response.status())).into());
        }
        let bytes = http::body(response, MAX_ANSWER_BYTES).await.map_err(|error| unavailable(format!("{error:#}")))?;
        Ok(serde_json::from_slice(&bytes)?)
    }

    fn authorization(&self) -> Result<Option<HeaderValue>> {
        let (text, source) = match &self.token_file {
            Some(path) => (acta_ops::text::read(path).map_err(|error| unusable(path, error))?, path.as_path()),
            None => (std::env::var(TOKEN_VARIABLE).unwrap_or_default(), Path::new(TOKEN_VARIABLE)),
        };
        let token = text.trim();
        if token.is_empty() && self.token_file.is_none() {
            return Ok(None);
        }
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            let hint = "it must hold only the secret that `orchestrator tokens create` printed";
            return Err(unusable(source, "is not a token").hint(hint).into());
        }
        Ok(bearer(token))
    }
}

fn bearer(token: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_str(&format!("Bearer {token}")).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Where a request goes, and its credentials. Without a token, those are the secret of this user's server at that URL.
fn or_owners(url: &Uri, token: Option<HeaderValue>) -> (Uri, Option<HeaderValue>) {
    let found = if token.is_none() { owner_secret::find(url) } else { None };
    found.map_or_else(|| (url.clone(), token), |(url, secret)| (url, bearer(&secret)))
}

struct Connection {
    place: String,
    url: Uri,
    authorization: Option<HeaderValue>,
    ca_file: Option<PathBuf>,
    /// The open connections, and the credentials for which they were opened.
    pool: Mutex<(Option<HeaderValue>, Client)>,
    /// The server refuses a request that names another ledger than its own.
    ledger_id: OnceLock<HeaderValue>,
    has_answered: AtomicBool,
}

#[async_trait::async_trait]
impl Transport for Connection {
    fn place(&self) -> &str {
        &self.place
    }

    fn circle(&self) -> Option<String> {
        let id = self.ledger_id.get()?.to_str().ok()?;
        let token = self.authorization.as_ref().and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
        Some(token.map_or_else(|| id.into(), |token| format!("{id} {token}")))
    }

    async fn send(&self, message: Arc<[u8]>, patience: Duration) -> Result<Vec<u8>, Undelivered> {
        let (url, authorization) = or_owners(&self.url, self.authorization.clone());
        let client = self.client(authorization.as_ref()).map_err(|error| Undelivered::NotSent(error.to_string()))?;
        let mut request = client
            .post(url.to_string())
            .header(LEDGER_HEADER, self.ledger_id.get().cloned().unwrap_or(HeaderValue::from_static("unknown")))
            .header("content-type", remote::MEDIA_TYPE)
            .timeout(patience + DOWNLOAD_TIMEOUT)
            .body(Bytes::from_owner(message));
        if let Some(authorization) = &authorization {
            request = request.header("authorization", authorization);
        }
        let silence = |_| Undelivered::Unanswered(format!("it did not answer within {} s", patience.as_secs()));
        let response =
            timeout(patience, request.send()).await.map_err(silence)?.map_err(|error| self.failure(&error))?;
        if let Some(id) = response.headers().get(LEDGER_HEADER) {
            self.ledger_id.get_or_init(|| id.clone());
        }
        let (status, media_type) = (response.status(), response.headers().get("content-type"));
        let is_answer = status == StatusCode::OK
            && media_type.is_some_and(|given| given.as_bytes().starts_with(remote::MEDIA_TYPE.as_bytes()));
        let bytes = http::body(response, MAX_ANSWER_BYTES).await;
        if is_answer {
            self.has_answered.store(true, Ordering::Relaxed);
            return bytes.map_err(|error| Undelivered::Unanswered(format!("{error:#}")));
        }
        if status == StatusCode::UNAUTHORIZED && or_owners(&self.url, self.authorization.clone()).1 != authorization {
            return Err(Undelivered::NotSent("the server has just started or stopped".into()));
        }
        let problem = serde_json::from_slice::<serde_json::Value>(&bytes.unwrap_or_default()).unwrap_or_default();
        Err(self.refusal(status, problem["detail"].as_str()))
    }
}

impl Connection {
    /// A connection from before this user's server started may lead to someone else, and must not carry its secret.
    fn client(&self, authorization: Option<&HeaderValue>) -> Result<Client> {
        let mut pool = self.pool.lock().unwrap_or_else(PoisonError::into_inner);
        if pool.0.as_ref() != authorization {
            *pool = (authorization.cloned(), http::client(&self.url, self.ca_file.as_deref())?);
        }
        Ok(pool.1.clone())
    }

    /// Classifies an error status. `detail` is the server's explanation; a proxy gives none.
    fn refusal(&self, status: StatusCode, detail: Option<&str>) -> Undelivered {
        let why = detail.map_or_else(|| format!("it answered {status}"), Into::into);
        let misconfigured =
            |fix: &str| Undelivered::Refused(Error::misconfigured(&self.place, format!("it answered {status}; {fix}")));
        let forbidden = |why: &str| Undelivered::Refused(Error::forbidden(format!("{}: {why}", self.place)));
        match status.as_u16() {
            401 if detail.is_some() && self.authorization.is_none() => {
                forbidden("it needs a token; set ACTA_TOKEN or --token-file")
            }
            401 if detail.is_some() => {
                forbidden("the token is unknown, revoked or expired; `orchestrator tokens create` makes another")
            }
            403 if detail.is_some() => forbidden(&why),
            424 if detail.is_some() => Undelivered::Refused(Error::misconfigured(&self.place, why)),
            // A proxy may return this while the server restarts and it has no route.
            404 if detail.is_none() && self.has_answered.load(Ordering::Relaxed) => Undelivered::NotSent(why),
            429 => Undelivered::NotSent(why),
            503 if detail.is_some() => Undelivered::NotSent(why),
            408 | 500.. => Undelivered::Unanswered(why),
            300..=399 => misconfigured("redirects are not followed, so correct the URL"),
            407 => misconfigured("put the user and password for the proxy into its URL"),
            413 => misconfigured("let the proxy accept requests of 32 MiB"),
            _ => misconfigured("check the URL, and that the server runs this release or a later one"),
        }
    }

    fn failure(&self, error: &reqwest::Error) -> Undelivered {
        let is_garbled = http::causes(error).any(|cause| cause.downcast_ref().is_some_and(hyper::Error::is_parse));
        let fix = match http::causes(error).find_map(|cause| cause.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) => {
                "use a host name that the certificate lists, and --ca-file for a private authority"
            }
            Some(rustls::Error::InvalidMessage(_)) => "check whether the URL should start with http://",
            _ if is_garbled && self.url.scheme_str() == Some("http") => {
                "check whether the URL should start with https://"
            }
            _ if error.is_connect() => return Undelivered::NotSent(http::describe(error)),
            _ => return Undelivered::Unanswered(http::describe(error)),
        };
        Undelivered::Refused(Error::misconfigured(&self.place, format!("{}; {fix}", http::describe(error))))
    }
}
