//! The HTTP client of webhooks, of signing in and of `--server`.

use std::error::Error;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use axum::http::Uri;
use reqwest::redirect::Policy;
use reqwest::{Client, Response};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::exit::{CliError, Exit};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Servers and proxies close a connection that is idle for longer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// Whether a URL names this machine.
pub(crate) fn is_local(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']).trim_end_matches('.');
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.to_canonical().is_loopback())
}

/// A client for one URL, which follows no redirect. It uses the environment's proxy, unless the URL is local.
///
/// It trusts the certificates in `ca_file`, or else in `CURL_CA_BUNDLE`, or else the system's.
pub(crate) fn client(url: &Uri, ca_file: Option<&Path>) -> Result<Client> {
    let may_use_tls = url.scheme_str() == Some("https") || !is_local(url);
    let bundle = std::env::var_os("CURL_CA_BUNDLE").filter(|path| may_use_tls && !path.is_empty()).map(PathBuf::from);
    let trusted = match ca_file.or(bundle.as_deref()) {
        Some(path) => read_certificates(path)?,
        None if may_use_tls => rustls_native_certs::load_native_certs().certs,
        None => Vec::new(),
    };
    let builder = Client::builder()
        .tls_backend_preconfigured(acta_store::https_config(trusted)?)
        .redirect(Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
        .pool_idle_timeout(IDLE_TIMEOUT)
        .user_agent(concat!("acta/", env!("CARGO_PKG_VERSION")));
    // reqwest applies `*` only to names, and would send the token for an IP address to the proxy.
    let excludes_all = ["NO_PROXY", "no_proxy"].map(std::env::var).iter().flatten().any(|hosts| hosts == "*");
    Ok(if is_local(url) || excludes_all { builder.no_proxy() } else { builder }.build()?)
}

/// Reads a response of up to `limit` bytes.
pub(crate) async fn body(mut response: Response, limit: usize) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(reqwest::Error::without_url)? {
        anyhow::ensure!(bytes.len() + chunk.len() <= limit, "the answer has more than {} MiB", limit >> 20);
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes)
}

/// An error and its causes, the deepest last.
pub(crate) fn causes<'e>(error: &'e (dyn Error + 'static)) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    // The `source` of an I/O error skips the error that it wraps.
    std::iter::successors(Some(error), |&error| match error.downcast_ref::<std::io::Error>() {
        Some(io) => io.get_ref().map(|inner| inner as &dyn Error),
        None => error.source(),
    })
}

/// Why a request has failed. It never shows the URL, which may be a secret.
pub(crate) fn describe(error: &reqwest::Error) -> String {
    causes(error).skip(1).last().map_or_else(|| "the request has failed".into(), ToString::to_string)
}

pub(crate) fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, CliError> {
    let unusable = |why: &dyn std::fmt::Display| CliError::new(Exit::Usage, format!("{}: {why}", path.display()));
    let text = acta_ops::text::read(path).map_err(|error| unusable(&error))?;
    match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(found) if found.is_empty() => {
            Err(unusable(&"holds no certificate").hint("give the authority's or the server's certificate as PEM"))
        }
        found => found.map_err(|error| unusable(&error)),
    }
}
