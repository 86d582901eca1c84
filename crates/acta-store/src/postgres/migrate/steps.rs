//! The steps that a migration file consists of.
//!
//! A line `-- step: NAME` starts a step. Text before the first is the step `expand`.

use crate::migration::Migration;

/// What a step does. The steps of all pending migrations run in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// `expand`: adds what the previous release can ignore, in one short transaction.
    Expand,
    /// `index NAME`: one CREATE INDEX, which is run concurrently.
    Index(&'static str),
    /// `rewrite TABLE.KEY`: one statement on the rows whose integer key is above `$1` and at most `$2`. The key must be
    /// indexed and not negative. It runs after the functions are installed, so these must write new rows correctly.
    Rewrite(&'static str, &'static str),
    /// `contract`: removes what was used only by releases that are no longer admitted.
    Contract,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) version: i64,
    /// Unique within its migration.
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) sql: &'static str,
}

impl std::fmt::Display for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "version {}, {}", self.version, self.name)
    }
}

/// The lines of a script that are not blank or comments.
pub(super) fn code(sql: &str) -> impl Iterator<Item = &str> {
    sql.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("--"))
}

/// The steps that contain statements, in the file's order.
pub(super) fn of(migration: &Migration) -> impl Iterator<Item = Step> {
    let mut parts = migration.sql.split("-- step: ");
    let first = parts.next().map(|sql| ("expand", sql));
    let named = first.into_iter().chain(parts.map(|part| part.split_once('\n').unwrap_or((part, ""))));
    named.filter(|(_, sql)| code(sql).next().is_some()).map(|(name, sql)| {
        let kind = match name.split([' ', '.']).collect::<Vec<_>>()[..] {
            ["expand"] => Kind::Expand,
            ["index", index] => Kind::Index(index),
            ["rewrite", table, key] => Kind::Rewrite(table, key),
            ["contract"] => Kind::Contract,
            _ => unreachable!("a test parses every migration, and {name:?} is not a step"),
        };
        Step { version: migration.version, name, kind, sql }
    })
}
