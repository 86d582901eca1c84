//! The secret of a server without tokens, which its user's commands and clients find in that user's private folders.
//!
//! Beside the secret stands a sign that only the running server keeps alive. Without it, the port may belong to another
//! user by now. The Python and TypeScript clients read the same files.

use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use acta::internal::{private_folders, random_hex};
use anyhow::Result;
use axum::http::Uri;

/// Dropping it withdraws it.
pub(crate) struct OwnerSecret {
    text: String,
    signs: Vec<(PathBuf, system::Held)>,
}

impl OwnerSecret {
    /// The caller must be listening on `address`.
    pub(crate) fn publish(address: SocketAddr) -> Result<Self> {
        let text = format!("owner_{}", random_hex::<24>()?);
        let publish = |sign: PathBuf| {
            let mut file = tempfile::NamedTempFile::new_in(sign.parent()?).ok()?;
            writeln!(file, "{text}").ok()?;
            file.persist(secret_beside(&sign)).ok()?;
            // That of a server that was killed.
            let _ = std::fs::remove_file(&sign);
            system::hold(&sign).ok().map(|held| (sign, held))
        };
        let signs: Vec<_> = signs_of(address).filter_map(publish).collect();
        if signs.is_empty() {
            tracing::warn!("no temporary folder is private to this user, so clients need the secret in ACTA_TOKEN");
        }
        Ok(Self { text, signs })
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }
}

impl Drop for OwnerSecret {
    fn drop(&mut self) {
        for (sign, _) in &self.signs {
            let _ = std::fs::remove_file(sign);
            let _ = std::fs::remove_file(secret_beside(sign));
        }
    }
}

/// The secret of this user's server that is listening at `url` now, and the URL to send it to.
pub(crate) fn find(url: &Uri) -> Option<(Uri, String)> {
    let is_https = url.scheme_str() == Some("https");
    let port = url.port_u16().unwrap_or(if is_https { 443 } else { 80 });
    let hosts = match url.host()?.trim_matches(['[', ']']) {
        "localhost" => vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()],
        host => vec![host.parse().ok().filter(IpAddr::is_loopback)?],
    };
    hosts.into_iter().map(|host| SocketAddr::new(host, port)).find_map(|address| {
        let mut alive = signs_of(address).filter(|sign| system::is_alive(sign));
        let secret = alive.find_map(|sign| std::fs::read_to_string(secret_beside(&sign)).ok())?;
        // `localhost` may also lead to another user's listener, which only a certificate rules out.
        let exact =
            if is_https { url.clone() } else { format!("http://{address}{}", url.path_and_query()?).parse().ok()? };
        Some((exact, secret.trim().to_owned()))
    })
}

fn signs_of(address: SocketAddr) -> impl Iterator<Item = PathBuf> {
    let name = format!("server-{}-{}", address.ip(), address.port()).replace(['.', ':'], "-");
    private_folders().into_iter().map(move |folder| folder.join(&name))
}

fn secret_beside(sign: &Path) -> PathBuf {
    sign.with_extension("secret")
}

#[cfg(unix)]
mod system {
    use std::path::Path;
    use std::time::Duration;

    use tokio_util::sync::{CancellationToken, DropGuard};

    pub(super) type Held = DropGuard;

    pub(super) fn hold(path: &Path) -> std::io::Result<Held> {
        let (listener, dropped) = (tokio::net::UnixListener::bind(path)?, CancellationToken::new());
        tokio::spawn(dropped.clone().run_until_cancelled_owned(async move {
            loop {
                // The process is out of files, which its HTTP listener reports.
                if listener.accept().await.is_err() {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        }));
        Ok(dropped.drop_guard())
    }

    pub(super) fn is_alive(path: &Path) -> bool {
        std::os::unix::net::UnixStream::connect(path).is_ok()
    }
}

#[cfg(windows)]
mod system {
    use std::os::windows::fs::OpenOptionsExt;
    use std::path::Path;

    pub(super) type Held = std::fs::File;

    pub(super) fn hold(path: &Path) -> std::io::Result<Held> {
        Held::create_new(path)
    }

    /// A file can be opened without sharing only if no process has it open.
    pub(super) fn is_alive(path: &Path) -> bool {
        path.exists() && std::fs::OpenOptions::new().read(true).share_mode(0).open(path).is_err()
    }
}
