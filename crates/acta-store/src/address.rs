//! Ledger addresses: `sqlite:<file>`, `file:<folder>` or `postgres://…`.

use std::fmt;
#[cfg(any(feature = "sqlite", feature = "file"))]
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use acta_core::{Clock, Error, Result, Store};

use crate::migration::{Migration, Pending};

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
                let store = crate::PostgresStore::new(url, crate::postgres::Options::default())?;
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
            Self::Postgres(url) => crate::PostgresStore::new(url, crate::postgres::Options::default())?.exists().await,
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
            Self::File(_) => Ok(Pending::default()),
            #[cfg(feature = "postgres")]
            Self::Postgres(url) => {
                let store = crate::PostgresStore::new(url, crate::postgres::Options::default())?;
                Ok(crate::postgres::pending(store.version().await?))
            }
        }
    }

    /// The pending migrations as a complete script, with the transaction and locks that [`Address::migrate`] uses.
    /// `None` if the ledger is current.
    pub async fn migration_script(&self) -> Result<Option<String>> {
        let (begin, end) = match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(_) => crate::sqlite::MIGRATION_FRAME,
            #[cfg(feature = "file")]
            Self::File(_) => ("", ""),
            #[cfg(feature = "postgres")]
            Self::Postgres(_) => (crate::postgres::BEGIN_MIGRATION, "COMMIT;\n"),
        };
        let script = self.pending().await?.script;
        Ok((!script.is_empty()).then(|| format!("{begin}{script}{end}")))
    }

    /// Creates or upgrades the ledger and returns the migrations applied.
    pub async fn migrate(&self) -> Result<Vec<&'static Migration>> {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(path) => crate::SqliteStore::migrate(path),
            #[cfg(feature = "file")]
            Self::File(root) => crate::FileStore::open(root, crate::file::Options::default()).map(|_| Vec::new()),
            #[cfg(feature = "postgres")]
            Self::Postgres(url) => crate::PostgresStore::new(url, crate::postgres::Options::default())?.migrate().await,
        }
    }
}

impl FromStr for Address {
    type Err = Error;

    fn from_str(url: &str) -> Result<Self> {
        let wrong = |why: &str| Error::invalid("ledger", &crate::redacted(url), why);
        let Some((scheme, path)) = url.split_once(':') else {
            return Err(wrong("is not a URL like sqlite:FILE, file:FOLDER or postgres://HOST/DATABASE"));
        };
        #[cfg(feature = "postgres")]
        if matches!(scheme, "postgres" | "postgresql") {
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
