//! Finds out which schema a database has.

use acta_core::{Error, Format, Result};
use tokio_postgres::Client;

use super::Release;
use crate::migration::version_of;
use crate::postgres::codec::{self, get};
use crate::postgres::errors::translate;
use crate::postgres::session::statement;

/// The required database encoding.
const UTF8: &str = "UTF8";

/// An existing ledger.
pub(super) struct Found {
    /// The last migration that has finished.
    pub(super) version: i64,
    pub(super) format: Format,
    /// The finished steps of later migrations, by version and name.
    pub(super) done: Vec<(i64, String)>,
    /// When the first migration ran. That tells the ledger from a later one in its place, and a dump keeps it.
    pub(super) created_at: Option<i64>,
}

/// Returns `None` without a ledger. Rejects an unrelated or incomplete schema, and one that does not admit `release`.
pub(super) async fn inspect(place: &str, client: &Client, release: &Release) -> Result<Option<Found>> {
    let unreadable = |what: &str, why: String| Error::Unreadable { place: format!("{place}, {what}"), why };
    let query = async |sql| client.query_typed(sql, &[]).await.map_err(|error| translate(place, None, &error));
    let one = async |sql| query(sql).await?.pop().ok_or_else(|| unreadable("acta.ledger", "has no row".into()));
    let outline = one(statement!("schema_outline")).await?;
    let (has_history, has_jobs, encoding, has_format): (bool, bool, &str, bool) =
        (get(&outline, 0)?, get(&outline, 1)?, get(&outline, 2)?, get(&outline, 3)?);
    if encoding != UTF8 {
        let why = format!(
            "uses the encoding {encoding}, which cannot store every payload; a ledger needs a database in {UTF8}"
        );
        return Err(unreadable("the database", why));
    }
    if !has_history {
        let why = "is incomplete: it has ledger tables but no migration history";
        return if has_jobs { Err(unreadable("schema acta", why.into())) } else { Ok(None) };
    }
    let (format, history, done, created_at) = if has_format {
        let state = one(statement!("migration_state")).await?;
        let pairs = |first| -> Result<Vec<(i64, String)>> {
            let (versions, names): (Option<Vec<i32>>, Option<Vec<String>>) =
                (get(&state, first)?, get(&state, first + 1)?);
            Ok(versions.into_iter().flatten().map(i64::from).zip(names.into_iter().flatten()).collect())
        };
        (codec::format(&state)?, pairs(2)?, pairs(4)?, get(&state, 6)?)
    } else {
        let rows = query(statement!("migration_history")).await?;
        let history = rows.iter().map(|row| Ok((get::<i32>(row, 0)?.into(), get(row, 1)?)));
        (Format::UNRECORDED, history.collect::<Result<_>>()?, Vec::new(), None)
    };
    if format.oldest > release.format.version {
        return Err(Error::not_admitted(place, format.oldest));
    }
    let version = version_of(release.migrations, &history, format.version > release.format.version);
    Ok(Some(Found { version: version.map_err(|why| unreadable("schema acta", why))?, format, done, created_at }))
}
