//! Removes the remains of deleted rows from the files.
//!
//! `secure_delete` overwrites a row, but not the fragments that it left behind when it moved between pages. Only a
//! rewrite of the whole file removes those.

use std::path::Path;

use acta_core::{Error, Result};

use super::connection::{Db, Synchronous};
use super::wal;
use crate::turnstile::Turnstile;

/// A rewrite keeps all writers waiting, for about a second at this size.
const MAX_REWRITTEN_BYTES: i64 = 256 << 20;

const SIZE: &str = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";
/// A rewrite may renumber the rows of an application's tables.
const FOREIGN_TABLES: &str =
    "SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name NOT GLOB 'acta_*' AND name NOT GLOB 'sqlite_*'";

/// An error says what remains, and how to remove it.
pub(super) fn wipe(path: &Path) -> Result<()> {
    let turn = Turnstile::of(path)?;
    let db = turn.take(|| Db::open(path, Synchronous::Full, true))?;
    let number = |query| db.raw.query_row(query, [], |row| row.get::<_, i64>(0)).map_err(|error| db.fault(&error));
    let may_rewrite = number(SIZE)? <= MAX_REWRITTEN_BYTES && number(FOREIGN_TABLES)? == 0;
    if may_rewrite {
        turn.take(|| db.raw.execute_batch("PRAGMA temp_store = file; VACUUM").map_err(|error| db.fault(&error)))?;
    }
    let why = if !wal::empty(&db, &turn)? {
        "a long reader keeps old pages in the files; once that has ended, run `PRAGMA wal_checkpoint(TRUNCATE)`"
    } else if !may_rewrite {
        "fragments may remain, because the file is large or has the application's tables; run `VACUUM` at a quiet time"
    } else {
        return Ok(());
    };
    Err(Error::conflict(format!("{}: {why}", path.display())))
}
