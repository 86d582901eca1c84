//! The connection to a mail server.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use acta_core::interface::Failure;
use acta_core::model::FailureKind;
use lettre::Message;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{SmtpConnection, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::recipient::{TIMEOUT, failure, variable};
use crate::settings::{EmailSettings, MailSecurity, with_home};

/// How long a server may take to accept a message (RFC 5321, 4.5.3.2.6). Giving up sooner would send it twice.
const ACCEPT_TIMEOUT: Duration = Duration::from_mins(10);
/// The time between two logins with a password that was refused. Frequent ones would lock the account.
const LOGIN_PAUSE: Duration = Duration::from_mins(10);

pub(super) struct MailServer {
    host: String,
    name: ServerName<'static>,
    port: u16,
    security: MailSecurity,
    tls: TlsParameters,
    /// Set if there is a `ca_file`, because the mail library refuses a server whose own certificate is the trusted one.
    verifier: Option<Arc<dyn ServerCertVerifier>>,
    credentials: Option<Credentials>,
    /// When the password was last refused, and how.
    refused: Mutex<Option<(Instant, Failure)>>,
}

#[expect(clippy::needless_pass_by_value, reason = "it is an argument of map_err")]
fn failed(error: lettre::transport::smtp::Error) -> Failure {
    let code = error.status().map_or("unreachable".into(), |status| format!("smtp-{status}"));
    failure(FailureKind::System, &code, error.to_string())
}

fn unreachable(error: impl std::fmt::Display) -> Failure {
    failure(FailureKind::System, "unreachable", error.to_string())
}

impl MailServer {
    pub(super) fn new(settings: &EmailSettings) -> Result<Self, String> {
        let (host, security) = (settings.host.clone(), settings.security);
        let name = ServerName::try_from(host.clone())
            .map_err(|_| "host must be like smtp.example.com; the port has its own setting")?;
        let usual_port = match security {
            MailSecurity::Starttls => 587,
            MailSecurity::Tls => 465,
            MailSecurity::None => 25,
        };
        let ca_file = settings.ca_file.as_deref().filter(|_| security != MailSecurity::None);
        let trusted = ca_file.map(|path| crate::http::read_certificates(&with_home(path))).transpose();
        let verifier = trusted.map_err(|error| error.to_string())?.map(acta_store::verifier);
        // The library still checks that the server owns its certificate's key. `connect` checks the rest.
        let tls = TlsParameters::builder(host.clone())
            .dangerous_accept_invalid_certs(verifier.is_some())
            .dangerous_accept_invalid_hostnames(verifier.is_some())
            .build()
            .map_err(|error| error.to_string())?;
        let credentials = match (&settings.user, &settings.password_env) {
            (None, None) => None,
            _ if security == MailSecurity::None => {
                return Err("a password needs security = \"starttls\" or \"tls\"".into());
            }
            (Some(user), Some(name)) => Some(Credentials::new(user.clone(), variable(name, "password_env")?)),
            _ => return Err("set both user and password_env, or neither".into()),
        };
        let port = settings.port.unwrap_or(usual_port);
        Ok(Self { host, name, port, security, tls, verifier, credentials, refused: Mutex::new(None) })
    }

    pub(super) fn send(&self, message: &Message) -> Result<(), Failure> {
        let mut connection = self.connect()?;
        self.log_in(&mut connection)?;
        connection.set_timeout(Some(ACCEPT_TIMEOUT)).map_err(unreachable)?;
        connection.send(message.envelope(), &message.formatted()).map_err(failed)?;
        // The server has accepted the message, so ignore errors while closing the connection.
        if connection.set_timeout(Some(TIMEOUT)).is_ok() {
            connection.abort();
        }
        Ok(())
    }

    fn connect(&self) -> Result<SmtpConnection, Failure> {
        let (address, own_name) = ((self.host.as_str(), self.port), ClientId::default());
        let tls = (self.security == MailSecurity::Tls).then_some(&self.tls);
        let mut connection = SmtpConnection::connect(address, Some(TIMEOUT), &own_name, tls, None).map_err(failed)?;
        if self.security == MailSecurity::Starttls {
            connection.starttls(&self.tls, &own_name).map_err(failed)?;
        }
        if let Some(verifier) = &self.verifier {
            let chain = connection.certificate_chain().map_err(failed)?;
            let chain: Vec<_> = chain.into_iter().map(CertificateDer::from).collect();
            let (own, issuers) = chain.split_first().ok_or_else(|| unreachable("the server has no certificate"))?;
            verifier.verify_server_cert(own, issuers, &self.name, &[], UnixTime::now()).map_err(unreachable)?;
        }
        Ok(connection)
    }

    /// Logins take turns, so that many messages at once try a stale password only once.
    fn log_in(&self, connection: &mut SmtpConnection) -> Result<(), Failure> {
        let Some(credentials) = &self.credentials else { return Ok(()) };
        let mut refused = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, refusal)) = refused.as_ref().filter(|(at, _)| at.elapsed() < LOGIN_PAUSE) {
            connection.abort();
            return Err(refusal.clone());
        }
        let Err(error) = connection.auth(DEFAULT_MECHANISMS, credentials) else { return Ok(()) };
        let (is_permanent, refusal) = (error.is_permanent(), failed(error));
        *refused = is_permanent.then(|| (Instant::now(), refusal.clone()));
        Err(refusal)
    }
}
