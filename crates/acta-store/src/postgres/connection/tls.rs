//! TLS for PostgreSQL connections, configured by the `ssl*` settings of libpq.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use acta_core::{Error, Result};
use rustls::crypto::ring;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

use super::conninfo::Conninfo;
use crate::certificate::Verifier;

/// Issuers that count as the system's, in PEM form. A private server gets those that Node.js trusts.
pub(crate) static MORE_AUTHORITIES: OnceLock<String> = OnceLock::new();

/// What is verified of the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verify {
    Nothing,
    Issuer,
    IssuerAndHost,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tls {
    pub(crate) mode: SslMode,
    verify: Verify,
    /// The trusted issuers; the system's if absent.
    roots: Option<PathBuf>,
    /// The client's certificate and key.
    identity: Option<(PathBuf, PathBuf)>,
    needs_tls13: bool,
    binds_channel: bool,
}

impl Tls {
    /// Takes the encryption settings out of `settings`.
    pub(crate) fn new(settings: &mut Conninfo) -> std::result::Result<Self, String> {
        if !matches!(settings.take("gssencmode").as_deref(), None | Some("disable" | "prefer")) {
            return Err("GSSAPI encryption is not supported; use gssencmode=disable and sslmode".into());
        }
        let named_roots = settings.take("sslrootcert");
        let is_system = named_roots.as_deref() == Some("system");
        let roots = named_roots.as_ref().map(PathBuf::from).or_else(|| settings.in_home(".postgresql/root.crt"));
        let (mode, verify) = match (settings.take("sslmode").as_deref(), is_system) {
            (Some("verify-full"), _) | (None, true) => (SslMode::Require, Verify::IssuerAndHost),
            (_, true) => return Err("sslrootcert=system needs sslmode=verify-full".into()),
            (Some("disable"), _) => (SslMode::Disable, Verify::Nothing),
            (None | Some("allow" | "prefer"), _) => (SslMode::Prefer, Verify::Nothing),
            // Stricter than libpq, which skips the host name here. `verify-ca` asks for that explicitly.
            (Some("require"), _) if named_roots.is_some() => (SslMode::Require, Verify::IssuerAndHost),
            (Some("require" | "verify-ca"), _) if roots.is_some() => (SslMode::Require, Verify::Issuer),
            // `pg` has the mode `no-verify`.
            (Some("require" | "no-verify"), _) => (SslMode::Require, Verify::Nothing),
            (Some("verify-ca"), _) => return Err("sslmode=verify-ca needs sslrootcert=FILE".into()),
            _ => return Err("sslmode must be disable, allow, prefer, require, verify-ca or verify-full".into()),
        };
        let mut file =
            |keyword, default| settings.take(keyword).map(PathBuf::from).or_else(|| settings.in_home(default));
        let identity =
            match (file("sslcert", ".postgresql/postgresql.crt"), file("sslkey", ".postgresql/postgresql.key")) {
                (Some(_), None) => return Err("a client certificate needs sslkey=FILE".into()),
                (certificate, key) => certificate.zip(key),
            };
        let needs_tls13 = match settings.take("ssl_min_protocol_version").map(|name| name.to_lowercase()).as_deref() {
            None | Some("tlsv1" | "tlsv1.1" | "tlsv1.2") => false,
            Some("tlsv1.3") => true,
            Some(_) => return Err("ssl_min_protocol_version must be TLSv1.2 or TLSv1.3".into()),
        };
        // PostgreSQL offers no TLS on Unix sockets, and libpq ignores sslmode there.
        let is_socket = settings.get("hostaddr").is_none()
            && settings.get("host").is_some_and(|hosts| hosts.split(',').all(|host| host.starts_with('/')));
        let mode = if is_socket { SslMode::Disable } else { mode };
        Ok(Self {
            mode,
            verify,
            roots: roots.filter(|_| !is_system),
            identity,
            needs_tls13,
            binds_channel: settings.get("channel_binding") == Some("require"),
        })
    }

    #[allow(deprecated, reason = "ring builds wherever a C compiler does")]
    pub(crate) fn connector(&self) -> Result<MakeRustlsConnect> {
        let provider = Arc::new(ring::default_provider());
        let versions = if self.needs_tls13 { &[&rustls::version::TLS13] } else { rustls::DEFAULT_VERSIONS };
        let config = ClientConfig::builder_with_provider(Arc::clone(&provider)).with_protocol_versions(versions);
        let config = config.map_err(|error| Error::invalid("TLS", "", error.to_string()))?;
        let verifier = Verifier {
            algorithms: provider.signature_verification_algorithms,
            roots: (self.verify != Verify::Nothing).then(|| self.trusted()).transpose()?,
            own_roots: self
                .roots
                .as_deref()
                .filter(|_| self.verify != Verify::Nothing)
                .map(read)
                .transpose()?
                .unwrap_or_default(),
            checks_host: self.verify == Verify::IssuerAndHost,
            checks_key: self.verify != Verify::Nothing || self.binds_channel,
        };
        let config = config.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match &self.identity {
            Some((certificate, path)) if self.mode != SslMode::Disable => {
                let key = PrivateKeyDer::from_pem_file(path).map_err(|error| unreadable(path, error))?;
                config.with_client_auth_cert(read(certificate)?, key).map_err(|error| unreadable(certificate, error))?
            }
            _ => config.with_no_client_auth(),
        };
        // Required by `sslnegotiation=direct`.
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        Ok(MakeRustlsConnect::new(config))
    }

    fn trusted(&self) -> Result<RootCertStore> {
        let mut trusted = RootCertStore::empty();
        if let Some(path) = &self.roots {
            for certificate in read(path)? {
                let added = trusted.add(certificate);
                added.map_err(|error| unreadable(path, error))?;
            }
            if trusted.is_empty() {
                return Err(unreadable(path, "holds no certificate in PEM form"));
            }
        } else {
            // An unreadable system certificate is simply not trusted.
            trusted.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            let more = MORE_AUTHORITIES.get().map_or(&[][..], String::as_bytes);
            trusted.add_parsable_certificates(CertificateDer::pem_slice_iter(more).flatten());
        }
        Ok(trusted)
    }
}

fn read(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let certificates = CertificateDer::pem_file_iter(path).map_err(|error| unreadable(path, error))?;
    certificates.collect::<std::result::Result<_, _>>().map_err(|error| unreadable(path, error))
}

fn unreadable(path: &Path, why: impl std::fmt::Display) -> Error {
    Error::Unreadable { place: path.display().to_string(), why: why.to_string() }
}
