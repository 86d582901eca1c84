//! A TCP proxy that simulates network partitions.

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The state of the simulated network.
#[derive(Clone, Copy, Debug)]
struct Link {
    /// Whether traffic is withheld. Each side sees an unresponsive peer, but no error.
    is_silent: bool,
    /// Number of times that all connections were dropped.
    resets: u64,
    /// Number of times that all connections went silent for good.
    strandings: u64,
}

/// A proxy to a local server. Its connections run on the runtime that started it.
#[derive(Debug)]
pub struct Proxy {
    address: SocketAddr,
    link: watch::Sender<Link>,
}

impl Proxy {
    /// Starts a proxy to the local `port`.
    pub async fn start(port: u16) -> Self {
        let listener =
            TcpListener::bind(("127.0.0.1", 0)).await.unwrap_or_else(|error| panic!("cannot bind the proxy: {error}"));
        let address = listener.local_addr().unwrap_or_else(|error| panic!("cannot read the proxy address: {error}"));
        let (link, seen) = watch::channel(Link { is_silent: false, resets: 0, strandings: 0 });
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let seen = seen.clone();
                tokio::spawn(async move {
                    let (from_client, to_client) = client.into_split();
                    // During a partition, new connections are accepted but get no response.
                    let mut link = seen.clone();
                    if link.wait_for(|link| !link.is_silent).await.is_err() {
                        return;
                    }
                    let Ok(server) = TcpStream::connect(("127.0.0.1", port)).await else { return };
                    let (from_server, to_server) = server.into_split();
                    tokio::join!(forward(from_client, to_server, link.clone()), forward(from_server, to_client, link));
                });
            }
        });
        Self { address, link }
    }

    /// The port that the proxy listens on.
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// Stops forwarding without closing any connection.
    pub fn silence(&self) {
        self.link.send_modify(|link| link.is_silent = true);
    }

    /// Resumes forwarding, starting with the withheld bytes.
    pub fn resume(&self) {
        self.link.send_modify(|link| link.is_silent = false);
    }

    /// Drops all existing connections and resumes forwarding for new ones.
    pub fn tear(&self) {
        self.link.send_modify(|link| *link = Link { is_silent: false, resets: link.resets + 1, ..*link });
    }

    /// Leaves the existing connections open but silent for good, as a forwarder does after a failover. New ones work.
    pub fn strand(&self) {
        self.link.send_modify(|link| link.strandings += 1);
    }

    /// Starts a proxy to the server of a URL, and returns it with the URL that leads through it.
    pub async fn before(url: &str) -> (Self, String) {
        let port = url.split(['/', ':']).filter_map(|part| part.parse().ok()).next_back();
        let port = port.unwrap_or_else(|| panic!("{url} has no port"));
        let proxy = Self::start(port).await;
        let through = url.replacen(&format!(":{port}"), &format!(":{}", proxy.port()), 1);
        (proxy, through)
    }
}

/// Forwards bytes in one direction until either side closes or the link is reset.
async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut link: watch::Receiver<Link>) {
    let mut buffer = vec![0; 16 * 1024];
    let Link { resets: begun, strandings, .. } = *link.borrow();
    loop {
        let count = tokio::select! {
            count = from.read(&mut buffer) => count.unwrap_or(0),
            _ = link.wait_for(|link| link.resets != begun) => return,
        };
        let waited =
            link.wait_for(|link| (!link.is_silent && link.strandings == strandings) || link.resets != begun).await;
        let is_reset = waited.map_or(true, |link| link.resets != begun);
        if count == 0 || is_reset || to.write_all(&buffer[..count]).await.is_err() {
            return;
        }
    }
}
