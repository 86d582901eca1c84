//! Ledger addresses: `sqlite:<file>`, `file:<folder>` or `postgres://…`.

use std::fmt;
#[cfg(any(feature = "sqlite", feature = "file"))]
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use acta_core::{Clock, Error, Result, Store};

use crate::migration::{MigrateOptions, Migration, Pending};

/// A ledger's location and kind of store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// An SQLite file.
    #[cfg(feature = "sqlite")]
    Sqlite(PathBuf),
    /// A directory of JSON files.
    #[cfg(feature = "file")]
    File(PathBuf),
    /// A PostgreSQL database.
    #[cfg(feature = "postgres")]
    Postgres(Box<crate::postgres::Url>),
}

/// An open ledger with its concrete store type, for store-specific operations.
#[derive(Clone, Debug)]
pub enum Opened {
    /// In an SQLite file.
    #[cfg(feature = "sqlite")]
    Sqlite(Arc<crate::SqliteStore>),
    /// In a directory of JSON files.
    #[cfg(feature = "file")]
    File(Arc<crate::FileStore>),
    /// In a PostgreSQL database.
    #[cfg(feature = "postgres")]
    Postgres(Arc<crate::PostgresStore>),
}

impl Opened {
    /// The ledger as a generic store.
    // If this were inlined, each calling crate would compile the whole file store again.
    #[inline(never)]
    pub fn store(&self) -> Arc<dyn Store> {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(store) => Arc::clone(store) as _,
            #[cfg(feature = "file")]
            Self::File(store) => Arc::clone(store) as _,
            #[cfg(feature = "postgres")]
            Self::Postgres(store) => Arc::clone(store) as _,
        }
    }

    /// Also reads the log files that release 0.1.0 left in `folder`. The file store has its logs there anyway.
    pub fn read_log_files_from(&self, folder: std::path::PathBuf) {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(store) => store.log_files.set_folder(folder),
            #[cfg(feature = "file")]
            Self::File(_) => drop(folder),
            #[cfg(feature = "postgres")]
            Self::Postgres(store) => store.log_files.set_folder(folder),
        }
    }

    /// The error for a caller's connection to a different kind of database than the ledger's.
    pub fn is_elsewhere(connection: &str) -> Error {
        Error::invalid("connection to", connection, "cannot be used: the ledger is stored by a different provider")
    }
}

impl Address {
    /// Opens the ledger with default options. A missing ledger is created, either now or on the first write.
    ///
    /// A PostgreSQL ledger ignores `clock` and uses the database's clock, which all its clients share.
    pub async fn open(&self, clock: Arc<dyn Clock>) -> Result<Arc<dyn Store>> {
        Ok(self.opened(clock).await?.store())
    }

    /// Like [`Address::open`], but returns the concrete store type.
    pub async fn opened(&self, clock: Arc<dyn Clock>) -> Result<Opened> {
        Ok(match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(path) => {
                let options = crate::sqlite::Options { clock, ..crate::sqlite::Options::default() };
                Opened::Sqlite(Arc::new(crate::SqliteStore::open(path, options)?))
            }
            #[cfg(feature = "file")]
            Self::File(root) => {
                Opened::File(Arc::new(crate::FileStore::open(root, crate::file::Options { clock, random: None })?))
            }
            #[cfg(feature = "postgres")]
            Self::Postgres(url) => {
                drop(clock);
                let store = unconnected(url)?;
                store.create_or_accept().await?;
                Opened::Postgres(Arc::new(store))
            }
        })
    }
}

impl Address {
    /// Makes a relative path absolute.
    pub fn absolute(self) -> Self {
        #[cfg(any(feature = "sqlite", feature = "file"))]
        let absolute = |path: PathBuf| std::path::absolute(&path).unwrap_or(path);
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(path) => Self::Sqlite(absolute(path)),
            #[cfg(feature = "file")]
            Self::File(root) => Self::File(absolute(root)),
            #[cfg(feature = "postgres")]
            Self::Postgres(url) => Self::Postgres(url),
        }
    }

    /// Whether the ledger exists.
    pub async fn exists(&self) -> Result<bool> {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(path) => Ok(path.exists()),
            #[cfg(feature = "file")]
            Self::File(root) => Ok(root.exists()),
            #[cfg(feature = "postgres")]
            Self::Postgres(url) => unconnected(url)?.exists().await,
        }
    }
}

impl Address {
    /// The ledger's pending migrations. The file store has no schema.
    pub async fn pending(&self) -> Result<Pending> {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(path) => crate::SqliteStore::pending(path),
            #[cfg(feature = "file")]
            Self::File(root) => {
                Ok(Pending { is_required: crate::FileStore::needs_migration(root), ..Pending::default() })
            }
            #[cfg(feature = "postgres")]
            Self::Postgres(url) => Ok(unconnected(url)?.pending().await?.0),
        }
    }

    /// Backs up a local ledger that cannot be opened until it is migrated, and returns whether it was one. The backup
    /// keeps the old format, so the release that wrote the ledger can open it.
    #[cfg(all(feature = "sqlite", feature = "file"))]
    pub async fn backup_if_unmigrated(&self, to: PathBuf) -> Result<bool> {
        match self {
            Self::Sqlite(path) if path.exists() && self.pending().await?.is_required => {
                crate::SqliteStore::backup_aside(path.clone(), to).await.map(|()| true)
            }
            Self::File(root) if crate::FileStore::needs_migration(root) => {
                crate::FileStore::backup_unmigrated(root.clone(), to).await.map(|()| true)
            }
            _ => Ok(false),
        }
    }

    /// The pending migrations as a complete script, with the transactions and locks that [`Address::migrate`] uses.
    /// `None` if the ledger is current.
    pub async fn migration_script(&self) -> Result<Option<String>> {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(_) => {
                let ((begin, end), script) = (crate::sqlite::MIGRATION_FRAME, self.pending().await?.script);
                Ok((!script.is_empty()).then(|| format!("{begin}{script}{end}")))
            }
            #[cfg(feature = "file")]
            Self::File(_) => Ok(None),
            #[cfg(feature = "postgres")]
            Self::Postgres(url) => Ok(unconnected(url)?.pending().await?.1),
        }
    }

    /// Creates or upgrades the ledger and returns the migrations applied. Any number of processes may call it at once.
    pub async fn migrate(&self) -> Result<Vec<&'static Migration>> {
        self.migrate_with(&MigrateOptions::default()).await
    }

    /// Like [`Address::migrate`], with options.
    pub async fn migrate_with(&self, options: &MigrateOptions) -> Result<Vec<&'static Migration>> {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(path) => crate::SqliteStore::migrate_aside(path.clone(), options.clone()).await,
            #[cfg(feature = "file")]
            Self::File(root) => crate::FileStore::migrate(root.clone(), options).await.map(|()| Vec::new()),
            #[cfg(feature = "postgres")]
            Self::Postgres(url) => unconnected(url)?.migrate_with(options).await,
        }
    }
}

#[cfg(feature = "postgres")]
fn unconnected(url: &crate::postgres::Url) -> Result<crate::PostgresStore> {
    crate::PostgresStore::new(url, crate::postgres::Options::default())
}

impl FromStr for Address {
    type Err = Error;

    fn from_str(url: &str) -> Result<Self> {
        let wrong = |why: &str| Error::invalid("ledger", &crate::redacted(url), why);
        let Some((scheme, path)) = url.split_once(':') else {
            return Err(wrong("is not a URL like sqlite:FILE, file:FOLDER or postgres://HOST/DATABASE"));
        };
        #[cfg(feature = "postgres")]
        if crate::postgres::is_scheme(scheme) {
            return Ok(Self::Postgres(Box::new(url.parse()?)));
        }
        // Also accept `sqlite://dir/x` and `sqlite:///x`.
        let path = path.strip_prefix("//").unwrap_or(path);
        if path.is_empty() {
            return Err(wrong("has no path"));
        }
        match scheme {
            #[cfg(feature = "sqlite")]
            "sqlite" => Ok(Self::Sqlite(path.into())),
            #[cfg(feature = "file")]
            "file" => Ok(Self::File(path.into())),
            _ => Err(wrong("must be one of sqlite:FILE, file:FOLDER, postgres://HOST/DATABASE")),
        }
    }
}

impl Address {
    /// The same text in every process on this machine that opens this ledger in the same way, whatever its folder.
    pub fn place(&self) -> String {
        #[cfg(any(feature = "sqlite", feature = "file"))]
        let full = |path: &PathBuf| path.canonicalize().unwrap_or_else(|_| path.clone()).display().to_string();
        match *self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(ref path) => full(path),
            #[cfg(feature = "file")]
            Self::File(ref root) => full(root),
            #[cfg(feature = "postgres")]
            Self::Postgres(ref url) => url.to_string(),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(path) => write!(f, "sqlite:{}", path.display()),
            #[cfg(feature = "file")]
            Self::File(root) => write!(f, "file:{}", root.display()),
            #[cfg(feature = "postgres")]
            Self::Postgres(url) => write!(f, "{url}"),
        }
    }
}

#[cfg(all(test, feature = "sqlite", feature = "file"))]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_url() {
        for (url, address) in [
            ("sqlite:acta.db", Address::Sqlite("acta.db".into())),
            ("sqlite:///var/acta.db", Address::Sqlite("/var/acta.db".into())),
            ("file:a b", Address::File("a b".into())),
        ] {
            assert_eq!(url.parse::<Address>().unwrap(), address);
            assert_eq!(address.to_string().parse::<Address>().unwrap(), address);
        }
        for wrong in ["acta.db", "sqlite:", "file://", "oracle:x", ""] {
            assert!(wrong.parse::<Address>().unwrap_err().is_invalid(), "{wrong}");
        }
    }
}
