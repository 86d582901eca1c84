//! TLS for the HTTP client. The connector in `ureq` refuses a server whose own certificate is the trusted one.

use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use ureq::unversioned::transport::{
    self, Buffers, ConnectionDetails, Either, LazyBuffers, NextTimeout, Transport, TransportAdapter,
};

use crate::exit::{CliError, Exit};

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

#[derive(Debug)]
pub(super) struct Connector(Arc<ClientConfig>);

impl Connector {
    /// A connector that trusts the certificates in `ca_file`, or else in `CURL_CA_BUNDLE`, or else the system's.
    pub(super) fn new(ca_file: Option<&Path>, is_used: bool) -> Result<Self> {
        let bundle = std::env::var_os("CURL_CA_BUNDLE").filter(|path| is_used && !path.is_empty()).map(PathBuf::from);
        let trusted = match ca_file.or(bundle.as_deref()) {
            Some(path) => read_certificates(path)?,
            None if is_used => rustls_native_certs::load_native_certs().certs,
            None => Vec::new(),
        };
        Ok(Self(Arc::new(acta_store::https_config(trusted)?)))
    }
}

impl<In: Transport> transport::Connector<In> for Connector {
    type Out = Either<In, Encrypted>;

    fn connect(&self, details: &ConnectionDetails<'_>, socket: Option<In>) -> Result<Option<Self::Out>, ureq::Error> {
        let socket = match socket {
            Some(socket) if details.needs_tls() && !socket.is_tls() => socket,
            other => return Ok(other.map(Either::A)),
        };
        let host = ServerName::try_from(super::host(details.uri)).map_err(|_| ureq::Error::HostNotFound)?;
        let socket = TransportAdapter::new(Box::new(socket) as Box<dyn Transport>, Arc::clone(&details.current_time));
        let mut stream = StreamOwned::new(ClientConnection::new(Arc::clone(&self.0), host)?, socket);
        stream.sock.set_timeout(details.timeout);
        stream.conn.complete_io(&mut stream.sock)?;
        let buffers = LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size());
        Ok(Some(Either::B(Encrypted { stream, buffers })))
    }
}

pub(super) struct Encrypted {
    stream: StreamOwned<ClientConnection, TransportAdapter>,
    buffers: LazyBuffers,
}

impl std::fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Encrypted").finish_non_exhaustive()
    }
}

impl Transport for Encrypted {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, length: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        self.stream.write_all(&self.buffers.output()[..length])?;
        Ok(self.stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let length = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(length);
        Ok(length > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
