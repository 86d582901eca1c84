//! The HTTP client of webhooks and of `--server`. It treats certificates and the environment as curl does.

mod proxy;
mod tls;

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use ureq::Agent;
use ureq::http::Uri;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectProxyConnector, Connector as _, TcpConnector};

pub(crate) use tls::read_certificates;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A worker has a call in flight for each job that reports, so its connections are worth keeping.
const IDLE_CONNECTIONS: usize = 64;

/// The host in lower case, without brackets or a dot at its end.
fn host(url: &Uri) -> String {
    url.host().unwrap_or_default().trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase()
}

/// Whether a URL names this machine.
pub(crate) fn is_local(url: &Uri) -> bool {
    let host = host(url);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.to_canonical().is_loopback())
}

/// A client for one URL, which follows no redirect.
pub(crate) fn agent(url: &Uri, ca_file: Option<&Path>, timeout: Duration) -> Result<Agent> {
    let proxy = proxy::find(url, |name| std::env::var(name).ok());
    let uses_tls =
        url.scheme_str() == Some("https") || proxy.iter().any(|proxy| proxy.uri().scheme_str() == Some("https"));
    let tls = tls::Connector::new(ca_file, uses_tls)?;
    let config = Agent::config_builder()
        .proxy(proxy)
        .max_redirects(0)
        .http_status_as_error(false)
        .timeout_global(Some(timeout))
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .max_idle_connections(IDLE_CONNECTIONS)
        .max_idle_connections_per_host(IDLE_CONNECTIONS)
        .user_agent(concat!("acta/", env!("CARGO_PKG_VERSION")))
        .build();
    let connector = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default()).chain(tls);
    Ok(Agent::with_parts(config, connector, DefaultResolver::default()))
}
