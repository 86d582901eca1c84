//! Verifies a server's certificate by the rules of libpq and curl, which accept more than a browser does.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use x509_cert::der::Decode as _;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::{Certificate, TbsCertificate};

#[derive(Debug)]
pub(crate) struct Verifier {
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
    /// The trusted issuers. Without them, any certificate is accepted.
    pub(crate) roots: Option<RootCertStore>,
    /// The certificates that the user has named. The server may present one of them as its own.
    pub(crate) own_roots: Vec<CertificateDer<'static>>,
    pub(crate) checks_host: bool,
    /// The server must prove that it owns the certificate's key. Where any certificate is accepted and channel binding
    /// is optional, this proves nothing, and skipping it admits X.509 v1 and P-521, which `ring` cannot check.
    pub(crate) checks_key: bool,
}

/// A verifier that trusts these certificates, as issuers or as the server's own.
#[allow(deprecated, reason = "ring builds wherever a C compiler does")]
pub fn verifier(trusted: Vec<CertificateDer<'static>>) -> Arc<dyn ServerCertVerifier> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let algorithms = rustls::crypto::ring::default_provider().signature_verification_algorithms;
    Arc::new(Verifier { algorithms, roots: Some(roots), own_roots: trusted, checks_host: true, checks_key: true })
}

/// The settings of an HTTPS client with that [`verifier`].
#[allow(deprecated, reason = "ring builds wherever a C compiler does")]
pub fn https_config(trusted: Vec<CertificateDer<'static>>) -> Result<ClientConfig, Error> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier(trusted)).with_no_client_auth())
}

fn decode(certificate: &CertificateDer<'_>) -> Result<TbsCertificate, Error> {
    Ok(Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?.tbs_certificate().clone())
}

/// Says what to do about a version 1 certificate, which `openssl x509 -req` makes unless it is given an extension.
fn explained(error: Error, certificate: &CertificateDer<'_>) -> Error {
    const ADVICE: &str = "the server's certificate has X.509 version 1; issue it again with a subjectAltName extension";
    match decode(certificate) {
        Ok(decoded) if decoded.version() == x509_cert::Version::V1 => {
            let advice: Box<dyn std::error::Error + Send + Sync> = ADVICE.into();
            CertificateError::Other(rustls::OtherError(advice.into())).into()
        }
        _ => error,
    }
}

/// Whether `host` is the certificate's common name, which counts only if there are no alternative names.
fn has_common_name(certificate: &TbsCertificate, host: &str) -> bool {
    matches!(certificate.get_extension::<SubjectAltName>(), Ok(None))
        && certificate
            .subject()
            .iter()
            .find(|part| part.oid == COMMON_NAME)
            .is_some_and(|name| name.value.value().eq_ignore_ascii_case(host.as_bytes()))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(roots) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let parsed = ParsedCertificate::try_from(certificate).map_err(|error| explained(error, certificate))?;
        if self.own_roots.contains(certificate) {
            let validity = *decode(certificate)?.validity();
            let [from, until] = [validity.not_before, validity.not_after].map(|time| time.to_unix_duration().as_secs());
            if !(from..=until).contains(&now.as_secs()) {
                return Err(if now.as_secs() < from {
                    CertificateError::NotValidYet
                } else {
                    CertificateError::Expired
                }
                .into());
            }
        } else {
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, self.algorithms.all)?;
        }
        if self.checks_host
            && let Err(error) = verify_server_name(&parsed, host)
            && (self.own_roots.is_empty() || !has_common_name(&decode(certificate)?, &host.to_str()))
        {
            return Err(error);
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if !self.checks_key {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
            .map_err(|error| explained(error, certificate))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if !self.checks_key {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
            .map_err(|error| explained(error, certificate))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.algorithms.supported_schemes();
        schemes.extend((!self.checks_key).then_some(SignatureScheme::ECDSA_NISTP521_SHA512));
        schemes
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject;

    use super::*;

    #[test]
    fn a_version_1_certificate_is_refused_with_the_fix() {
        let pem = include_bytes!("../../../tests/inputs/version-1-certificate.pem");
        let certificate = CertificateDer::from_pem_slice(pem).unwrap();
        let error = explained(ParsedCertificate::try_from(&certificate).err().unwrap(), &certificate).to_string();
        assert!(error.starts_with("invalid peer certificate") && error.contains("subjectAltName"), "{error}");
    }
}
