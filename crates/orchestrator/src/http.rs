//! The HTTP client of webhooks and of `--server`.

use std::sync::Arc;
use std::time::Duration;

use ureq::Agent;
use ureq::http::Uri;
use ureq::tls::{Certificate, TlsConfig};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A worker has a call in flight for each job that reports, so its connections are worth keeping.
const IDLE_CONNECTIONS: usize = 64;

/// Whether a URL names this machine.
pub(crate) fn is_local(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// It trusts `authorities` or else the system's, follows no redirect, and uses the proxy of the environment except for this machine.
#[allow(deprecated, reason = "ring builds wherever a C compiler does")]
pub(crate) fn agent(url: &Uri, authorities: Option<Vec<Certificate<'static>>>, timeout: Duration) -> Agent {
    let of_system = || {
        let roots =
            if url.scheme_str() == Some("https") { rustls_native_certs::load_native_certs().certs } else { Vec::new() };
        roots.iter().map(|root| Certificate::from_der(root).to_owned()).collect()
    };
    let tls = TlsConfig::builder()
        .root_certs(authorities.unwrap_or_else(of_system).into())
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()));
    Agent::config_builder()
        .tls_config(tls.build())
        .proxy(ureq::Proxy::try_from_env().filter(|_| !is_local(url)))
        .max_redirects(0)
        .http_status_as_error(false)
        .timeout_global(Some(timeout))
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .max_idle_connections(IDLE_CONNECTIONS)
        .max_idle_connections_per_host(IDLE_CONNECTIONS)
        .user_agent(concat!("acta/", env!("CARGO_PKG_VERSION")))
        .build()
        .into()
}
