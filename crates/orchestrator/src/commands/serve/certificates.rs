//! The server's certificate and key, reloaded when their files change.

use std::io::Result;
use std::path::PathBuf;
use std::time::Duration;

use acta_store::health::Health;
use axum_server::tls_rustls::RustlsConfig;

const INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Certificates {
    pub(super) config: RustlsConfig,
    paths: [PathBuf; 2],
    /// The contents in use. Modification times would miss a swapped symbolic link.
    contents: (Vec<u8>, Vec<u8>),
}

async fn read([certificate, key]: &[PathBuf; 2]) -> Result<(Vec<u8>, Vec<u8>)> {
    Ok((tokio::fs::read(certificate).await?, tokio::fs::read(key).await?))
}

impl Certificates {
    /// Loads the certificate chain and the key, from `paths` in that order.
    pub(super) async fn load(paths: [PathBuf; 2]) -> Result<Self> {
        let contents = read(&paths).await?;
        Ok(Self { config: RustlsConfig::from_pem(contents.0.clone(), contents.1.clone()).await?, paths, contents })
    }

    /// Reloads the files periodically. The previous pair stays in use until the files hold a matching pair.
    pub(super) async fn keep_current(mut self) {
        let mut health = Health::new(format!("reloading the certificate {}", self.paths[0].display()));
        loop {
            tokio::time::sleep(INTERVAL).await;
            health.observe(self.reload().await);
        }
    }

    async fn reload(&mut self) -> Result<()> {
        let contents = read(&self.paths).await?;
        if contents != self.contents {
            self.config.reload_from_pem(contents.0.clone(), contents.1.clone()).await?;
            self.contents = contents;
            tracing::info!("serving the new certificate in {}", self.paths[0].display());
        }
        Ok(())
    }
}
