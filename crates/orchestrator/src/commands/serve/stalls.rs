//! Drops connections whose client has stopped reading.

use std::future::{Ready, ready};
use std::io::Result;
use std::pin::Pin;
use std::time::Duration;

use axum_server::accept::Accept;
use tokio::net::TcpStream;
use tokio_io_timeout::TimeoutWriter;

/// How long a client may go without reading any of a response.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
pub(super) struct Acceptor;

impl<S> Accept<TcpStream, S> for Acceptor {
    type Stream = Pin<Box<TimeoutWriter<TcpStream>>>;
    type Service = S;
    type Future = Ready<Result<(Self::Stream, S)>>;

    fn accept(&self, stream: TcpStream, service: S) -> Self::Future {
        let configured = stream.set_nodelay(true);
        // A small backlog of unsent data makes the socket writable again as soon as a slow client reads, and lets the
        // timeout notice a stalled event stream, which would take days to fill the whole send buffer.
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(32 << 10);
        let mut stream = TimeoutWriter::new(stream);
        stream.set_timeout(Some(STALL_TIMEOUT));
        ready(configured.map(|()| (Box::pin(stream), service)))
    }
}
