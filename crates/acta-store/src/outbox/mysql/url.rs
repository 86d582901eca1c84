//! Connection URLs, with the TLS options of the `mysql` client and of sqlx.

use std::path::PathBuf;

use mysql_async::{Opts, OptsBuilder, SslOpts};
use percent_encoding::percent_decode_str;

use crate::redact::UrlParts;

/// Parses the part of a URL after `mysql://`. Also returns whether TLS is only preferred.
pub(super) fn parse(text: &str) -> Result<(Opts, bool), String> {
    let UrlParts { credentials, location, query } = UrlParts::split(text)?;
    let credentials = credentials.replace('/', "%2F").replace('?', "%3F").replace('#', "%23");
    let (mut mode, mut root, mut rest) = (None, None, Vec::new());
    for option in query.split('&') {
        match option.split_once('=').unwrap_or_default() {
            ("ssl-mode" | "ssl_mode" | "sslmode", value) => mode = Some(value.to_uppercase().replace('-', "_")),
            ("ssl-ca" | "ssl_ca" | "sslca", path) => {
                root = Some(PathBuf::from(&*percent_decode_str(path).decode_utf8_lossy()));
            }
            // The relay always uses utf8mb4, whatever the application's own connections use.
            ("charset" | "collation", _) => {}
            ("password", _) => return Err("write the password before the host".into()),
            // The driver ignores a request to verify the server unless TLS is also required.
            ("verify_ca" | "verify_identity", "true") if !query.contains("require_ssl=") => {
                rest.extend([option, "require_ssl=true"]);
            }
            _ => rest.push(option),
        }
    }
    let opts = Opts::from_url(&format!("mysql://{credentials}@{location}?{}", rest.join("&")))
        .map_err(|error| error.to_string())?;
    // As for MySQL's own client, TLS is preferred unless the URL says otherwise or names a socket.
    let says_nothing = root.is_none() && !query.contains("require_ssl=") && opts.ssl_opts().is_none();
    let mode = mode.or_else(|| (says_nothing && opts.socket().is_none()).then(|| "PREFERRED".into()));
    let any_host = SslOpts::default().with_danger_skip_domain_validation(true);
    let tls = match mode.as_deref() {
        None => opts.ssl_opts().cloned().or_else(|| root.is_some().then_some(any_host)),
        Some(_) if opts.ssl_opts().is_some() => {
            return Err("use ssl-mode without require_ssl, verify_ca or verify_identity".into());
        }
        Some("DISABLED") => None,
        Some("PREFERRED" | "REQUIRED") => Some(any_host.with_danger_accept_invalid_certs(root.is_none())),
        Some("VERIFY_CA") if root.is_none() => return Err("ssl-mode=VERIFY_CA needs ssl-ca=FILE".into()),
        Some("VERIFY_CA") => Some(any_host),
        Some("VERIFY_IDENTITY") => Some(SslOpts::default()),
        Some(_) => return Err("ssl-mode must be DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY".into()),
    };
    let tls = tls.map(|tls| with_roots(tls, root)).transpose()?;
    Ok((OptsBuilder::from_opts(opts).ssl_opts(tls).into(), mode.as_deref() == Some("PREFERRED")))
}

#[allow(deprecated, reason = "ring builds wherever a C compiler does")]
fn with_roots(tls: SslOpts, root: Option<PathBuf>) -> Result<SslOpts, String> {
    // The driver panics if two providers are linked and neither is the default. This keeps an existing default.
    drop(rustls::crypto::ring::default_provider().install_default());
    if let Some(path) = root {
        let certificates = std::fs::read(&path).map_err(|error| format!("ssl-ca {}: {error}", path.display()))?;
        return Ok(tls.with_root_certs(vec![certificates.into()]).with_disable_built_in_roots(true));
    }
    // One unparsable system certificate would make the driver refuse them all.
    let mut valid = rustls::RootCertStore::empty();
    let system = rustls_native_certs::load_native_certs()
        .certs
        .into_iter()
        .filter(|certificate| valid.add(certificate.clone()).is_ok());
    Ok(tls.with_root_certs(system.map(|certificate| certificate.to_vec().into()).collect()))
}
