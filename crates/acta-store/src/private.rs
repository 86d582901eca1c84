//! The store of a private server, of which an application has one in each of its processes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use acta_core::{Error, Format, Result, Store, SystemClock};

use crate::ownership::OpenedFile;
use crate::postgres::{MORE_AUTHORITIES, Options};
use crate::{Address, MigrateOptions, Opened, PostgresStore};

/// Parses an application's database URL. A relative path starts in `folder`.
pub fn address(url: &str, folder: &Path) -> Result<Address> {
    let wrong = |why: String| Err(Error::invalid("ledger", url, why));
    match (url.parse()?, url.strip_prefix("sqlite:///")) {
        (Address::Sqlite(path), _) if path.ends_with(":memory:") => {
            wrong("would not outlast its process; name a file, as in sqlite:acta.db".into())
        }
        (Address::Sqlite(_), _) if url.contains('?') => wrong("takes no options; remove all from the `?` on".into()),
        // Such a URL has an absolute path in Rust, but a relative one in SQLAlchemy.
        (Address::Sqlite(_), Some(rest)) if !rest.starts_with('/') => wrong(format!(
            "is ambiguous; write sqlite:{rest} for a relative path, or sqlite:/{rest} for an absolute one"
        )),
        (Address::Sqlite(path), _) => Ok(Address::Sqlite(folder.join(path))),
        // That is how Prisma names a SQLite file.
        (Address::File(root), _) if is_named_like_sqlite(&root) && !folder.join(&root).is_dir() => {
            wrong("names a folder of JSON files; for SQLite, write sqlite:acta.db".into())
        }
        (Address::File(root), _) => Ok(Address::File(folder.join(root))),
        (postgres @ Address::Postgres(_), _) => Ok(postgres),
    }
}

/// Lets this process's connections to PostgreSQL trust the issuers in this PEM text, beside the system's.
pub fn trust(authorities: String) {
    MORE_AUTHORITIES.get_or_init(|| authorities);
}

fn is_named_like_sqlite(path: &Path) -> bool {
    path.extension().is_some_and(|extension| ["db", "sqlite", "sqlite3"].iter().any(|known| extension == *known))
}

/// A store that begins with one connection.
#[derive(Debug)]
pub struct PrivateStore {
    opened: Opened,
    /// A SQLite ledger's file, or a file ledger's folder.
    file: Option<OpenedFile>,
}

impl PrivateStore {
    /// If it `may_migrate`, it creates a missing ledger, and upgrades one whose release can go on working meanwhile.
    pub async fn open(address: &Address, may_migrate: bool) -> Result<Self> {
        if !may_migrate && !address.exists().await? {
            let why = "there is no ledger, and ACTA_MIGRATE is false; run `orchestrator migrate`";
            return Err(Error::misconfigured(address.to_string(), why));
        }
        if matches!(address, Address::Sqlite(path) | Address::File(path) if !path.exists()) {
            // A program that starts in another folder would otherwise get an empty ledger without a word.
            tracing::info!("creating the ledger {address}");
        }
        // Opening comes first, because a migration takes a connection of its own, even to find nothing to do.
        let opened = Self::open_as_it_is(address).await;
        let is_behind = match &opened {
            Ok(opened) => opened.store().format().await?.version < Format::CURRENT,
            Err(error) => matches!(error, Error::Unreadable { .. }),
        };
        if !(may_migrate && is_behind) {
            return opened;
        }
        let mut options = MigrateOptions::default();
        options.only_online = true;
        match (address.migrate_with(&options).await, opened) {
            (Ok(_), _) => Self::open_as_it_is(address).await,
            (Err(error), Ok(opened)) => {
                tracing::warn!("{address} works, but could not be migrated: {error}");
                Ok(opened)
            }
            (Err(Error::Misconfigured { place, why, .. }), Err(_)) => Err(Error::misconfigured(
                place,
                format!("the ledger needs an upgrade, which failed: {why}; run `orchestrator migrate` as its owner"),
            )),
            (Err(error), Err(_)) => Err(error),
        }
    }

    async fn open_as_it_is(address: &Address) -> Result<Self> {
        let opened = if let Address::Postgres(url) = address {
            // The second one only listens, and only for a worker.
            let store = PostgresStore::new(url, Options { connections: 2, ..Options::default() })?;
            store.create_or_accept().await?;
            Opened::Postgres(Arc::new(store))
        } else {
            address.opened(Arc::new(SystemClock)).await.map_err(|error| lasting_if_missing(address, error))?
        };
        let file = match address {
            Address::Sqlite(path) | Address::File(path) => Some(OpenedFile::at(path)),
            Address::Postgres(_) => None,
        };
        Ok(Self { opened, file })
    }

    /// The ledger as a generic store.
    pub fn store(&self) -> Arc<dyn Store> {
        self.opened.store()
    }

    /// A worker needs several, so that no slow call holds up its heartbeats.
    pub fn allow_all_connections(&self) {
        if let Opened::Postgres(store) = &self.opened {
            store.allow_all_connections();
        }
    }

    /// Closes the connections to PostgreSQL that no call has used for this long.
    pub fn close_connections(&self, idle: Duration) {
        if let Opened::Postgres(store) = &self.opened {
            store.close_idle_connections(idle);
        }
    }

    /// Fails if the ledger has been deleted or replaced, so that it has to be opened again.
    pub fn check(&self) -> Result<()> {
        match &self.opened {
            Opened::Postgres(store) => store.check_sameness(),
            _ => self.file.as_ref().map_or(Ok(()), OpenedFile::check),
        }
    }
}

/// If a local ledger cannot even be created, waiting does not help.
fn lasting_if_missing(address: &Address, error: Error) -> Error {
    let is_missing = match address {
        Address::Sqlite(path) => !path.is_file(),
        Address::File(root) => !root.is_dir(),
        Address::Postgres(_) => false,
    };
    if is_missing { Error::misconfigured(address.to_string(), format!("cannot be created: {error}")) } else { error }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_path_starts_in_the_folder_and_an_ambiguous_one_is_refused() {
        let read = |url| address(url, Path::new("/srv/shop")).map(|address| address.to_string());
        for (url, meant) in [
            ("sqlite:acta.db", "sqlite:/srv/shop/acta.db"),
            ("sqlite:/acta.db", "sqlite:/acta.db"),
            ("sqlite:////new/acta.db", "sqlite://new/acta.db"),
            ("file:ledger", "file:/srv/shop/ledger"),
        ] {
            assert_eq!(read(url).as_deref(), Ok(meant));
        }
        for (url, why) in [
            ("sqlite:///acta.db", "is ambiguous"),
            ("sqlite:///tmp/acta.db", "is ambiguous"),
            ("sqlite::memory:", "name a file"),
            ("sqlite:///:memory:", "name a file"),
            ("sqlite:acta.db?mode=rwc", "takes no options"),
            ("file:./dev.db", "for SQLite, write"),
        ] {
            assert!(read(url).unwrap_err().to_string().contains(why), "{url}");
        }
    }
}
