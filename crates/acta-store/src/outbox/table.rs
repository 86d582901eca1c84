//! The configurable outbox table name and the SQL generated for it.

use acta_core::{Error, Result};

/// A table name that is safe to interpolate into SQL: letters, digits and underscores, with an optional schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableName(String);

impl TableName {
    /// The default table name.
    pub const USUAL: &'static str = "acta_outbox";

    /// Validates a table name.
    pub fn new(text: &str) -> Result<Self> {
        let is_identifier = |part: &str| {
            let mut letters = part.bytes();
            letters.next().is_some_and(|first| first.is_ascii_lowercase() || first == b'_')
                && letters.all(|letter| letter.is_ascii_lowercase() || letter.is_ascii_digit() || letter == b'_')
                && part.len() <= 48
        };
        let parts: Vec<&str> = text.split('.').collect();
        if parts.len() <= 2 && parts.iter().all(|part| is_identifier(part)) {
            return Ok(Self(text.to_owned()));
        }
        let why = "must be TABLE or SCHEMA.TABLE, each 1 to 48 lower-case letters, digits and underscores, not \
                   starting with a digit";
        Err(Error::invalid("table", text, why))
    }

    /// The name, including any schema.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name without the schema.
    fn bare(&self) -> &str {
        self.0.rsplit('.').next().unwrap_or(&self.0)
    }

    fn schema(&self) -> Option<&str> {
        self.0.split_once('.').map(|(schema, _)| schema)
    }

    /// Substitutes the names of the tables into `text`, quoted because they may be reserved words.
    fn fill(&self, dialect: Dialect, text: &str) -> String {
        let quote = if dialect == Dialect::Mysql { '`' } else { '"' };
        // SQLite allows no schema after `CREATE INDEX … ON`, and `main` is its default.
        let schema = self.schema().filter(|schema| (dialect, *schema) != (Dialect::Sqlite, "main"));
        let schema = schema.map_or_default(|schema| format!("{quote}{schema}{quote}."));
        ["_source", "_discarded", ""].iter().fold(text.replace("{name}", self.bare()), |text, suffix| {
            text.replace(&format!("{{table}}{suffix}"), &format!("{schema}{quote}{}{suffix}{quote}", self.bare()))
        })
    }
}

impl Default for TableName {
    fn default() -> Self {
        Self(Self::USUAL.into())
    }
}

/// A supported outbox database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// MySQL and MariaDB.
    Mysql,
    /// PostgreSQL.
    Postgres,
    /// SQLite.
    Sqlite,
}

impl Dialect {
    /// The script that creates the outbox tables and assigns the outbox id.
    pub fn ddl(self, table: &TableName) -> String {
        let schema = match (self, table.schema()) {
            (Self::Mysql, Some(schema)) => format!("CREATE DATABASE IF NOT EXISTS `{schema}`;\n"),
            // `IF NOT EXISTS` would need the CREATE privilege even where the schema exists.
            (Self::Postgres, Some(schema)) => format!(
                "DO $$ BEGIN IF to_regnamespace('{schema}') IS NULL THEN CREATE SCHEMA \"{schema}\"; END IF; END $$;\n"
            ),
            _ => String::new(),
        };
        schema
            + &table.fill(
                self,
                match self {
                    Self::Mysql => include_str!("ddl/mysql.sql"),
                    Self::Postgres => include_str!("ddl/postgres.sql"),
                    Self::Sqlite => include_str!("ddl/sqlite.sql"),
                },
            )
    }

    /// Refuses a name under which this database cannot create an outbox.
    pub fn check(self, table: &TableName) -> Result<()> {
        let why = match (self, table.schema()) {
            (Self::Sqlite, Some(schema)) if schema != "main" => "has a schema, which SQLite lacks; leave it out",
            (Self::Sqlite, _) if format!("{}_", table.bare()).starts_with("sqlite_") => {
                "is reserved by SQLite; choose another name"
            }
            (Self::Postgres, _) if table.0.starts_with("pg_") => "is reserved by PostgreSQL; choose another name",
            _ => return Ok(()),
        };
        Err(Error::invalid("table", &table.0, why))
    }

    /// The script that upgrades an outbox created by an earlier release. It is safe to run more than once.
    pub fn upgrade(self, table: &TableName) -> String {
        table.fill(
            self,
            match self {
                Self::Postgres => include_str!("ddl/postgres_upgrade.sql"),
                Self::Mysql | Self::Sqlite => "-- The outbox tables have not changed for this database.\n",
            },
        )
    }

    /// The statement that stages a row: namespace, name, payload, lane, deduplication key, options.
    pub fn stage(self, table: &TableName) -> String {
        let statement = self.statement(table, query!("outbox/stage"));
        if self == Self::Mysql { statement.replace("$1, $2, $3, $4, $5, $6", "?, ?, ?, ?, ?, ?") } else { statement }
    }

    /// The SQL expression for the current time, in milliseconds since the epoch.
    fn now(self) -> &'static str {
        match self {
            // Independent of the session's time zone.
            Self::Mysql => "(timestampdiff(MICROSECOND, '1970-01-01', utc_timestamp(3)) DIV 1000)",
            Self::Postgres => "(extract(epoch FROM clock_timestamp()) * 1000)::bigint",
            Self::Sqlite => "CAST(unixepoch('subsec') * 1000 AS INTEGER)",
        }
    }

    /// Expands a statement template for this database. `{in 1}` tests membership in the list of ids `$1`, and `{in
    /// texts 1}` in a list of texts. `{free 1}` selects the rows with those ids for an update, skipping locked rows on
    /// PostgreSQL. `{queue}` is the canonical name of a row's queue. Deferred and parked rows are given that name, so
    /// that they hold back their lane however other rows spell the queue.
    fn statement(self, table: &TableName, text: &str) -> String {
        const QUEUE: &str = "CASE substr(@, 1, 5) WHEN 'jobs/' THEN replace(@, 'jobs/', 'queues/') \
                             ELSE CASE substr(@, 1, 6) WHEN 'plain/' THEN substr(@, 7) ELSE @ END END";
        let mut filled = text.replace("{now}", self.now()).replace("{queue}", &QUEUE.replace('@', "namespace"));
        filled = filled.replace("{queue of c}", &QUEUE.replace('@', "c.namespace"));
        filled = filled.replace("{by id}", self.by_id()).replace("{delete}", self.delete());
        for number in 1..=9 {
            let given = match self {
                // Expanded to one `?` per value when the list is bound.
                Self::Mysql => format!("IN (${number})"),
                Self::Postgres => format!("= ANY (${number}::bigint[])"),
                Self::Sqlite => format!("IN (SELECT value FROM json_each(${number}))"),
            };
            filled = filled.replace(&format!("{{in {number}}}"), &given);
            filled = filled.replace(&format!("{{in texts {number}}}"), &given.replace("bigint", "text"));
            let free = match self {
                Self::Postgres => format!(
                    "id = ANY (ARRAY(SELECT f.id FROM {{table}} f WHERE f.id {given} ORDER BY f.id FOR UPDATE SKIP LOCKED))"
                ),
                Self::Mysql | Self::Sqlite => format!("id {given}"),
            };
            filled = filled.replace(&format!("{{free {number}}}"), &free);
        }
        match self {
            Self::Mysql | Self::Postgres => table.fill(self, &filled),
            Self::Sqlite => table.fill(self, &filled).replace('$', "?"),
        }
    }

    /// The index hint for an update by id. MySQL locks every row it scans, so it must not scan other rows.
    fn by_id(self) -> &'static str {
        match self {
            Self::Mysql => "FORCE INDEX (PRIMARY)",
            Self::Postgres | Self::Sqlite => "",
        }
    }

    /// The start of a delete by id, with the same index hint.
    fn delete(self) -> &'static str {
        match self {
            Self::Mysql => "DELETE {table} FROM {table} FORCE INDEX (PRIMARY)",
            Self::Postgres | Self::Sqlite => "DELETE FROM {table}",
        }
    }
}

macro_rules! statements {
    ($(#[$about:meta])* $type:ident in $folder:literal: $($name:ident),* $(,)?) => {
        $(#[$about])*
        #[derive(Debug)]
        #[allow(dead_code, reason = "some databases replace shared statements with their own")]
        pub(super) struct $type {
            $(pub(super) $name: String,)*
        }

        impl $type {
            pub(super) fn new(dialect: Dialect, table: &TableName) -> Self {
                Self {
                    $($name: dialect.statement(table, query!($folder, stringify!($name))),)*
                }
            }
        }
    };
}

statements! {
    /// The statements that all databases share.
    Statements in "outbox/":
    source_id, hold, let_go, holder, release, park, unpark, defer, quarantine, standing, quarantined, requeue, keep, correct,
    discard, discarded, sweep, postpone, waiting_keys, quarantined_with,
}

#[cfg(feature = "postgres")]
statements! {
    /// PostgreSQL-specific statements.
    Postgres in "outbox/postgres/": due, poll, parked, remove,
}

#[cfg(feature = "sqlite")]
statements! {
    /// SQLite-specific statements.
    Sqlite in "outbox/sqlite/": due, poll, parked, remove,
}

#[cfg(feature = "mysql")]
statements! {
    /// MySQL-specific statements.
    Mysql in "outbox/mysql/":
    choose, pending, defer, quarantine, park, due, release, is_parked, parked, unpark, heads, sweep, remove, postpone,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsafe_table_names_are_rejected() {
        for good in ["acta_outbox", "shop.acta_outbox", "_x1"] {
            assert_eq!(TableName::new(good).unwrap().as_str(), good);
        }
        for bad in ["", "a b", "a;drop table x", "\"a\"", "a.b.c", "1a", "A", "a.", "é", "a--", &"a".repeat(49)] {
            assert!(TableName::new(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn all_placeholders_are_expanded() {
        let table = TableName::default();
        for dialect in [Dialect::Mysql, Dialect::Postgres, Dialect::Sqlite] {
            let all = format!("{:?}{}", Statements::new(dialect, &table), dialect.ddl(&table));
            #[cfg(feature = "mysql")]
            let all = format!("{all}{:?}", Mysql::new(dialect, &table));
            #[cfg(feature = "postgres")]
            let all = format!("{all}{:?}", Postgres::new(dialect, &table));
            #[cfg(feature = "sqlite")]
            let all = format!("{all}{:?}", Sqlite::new(dialect, &table));
            for placeholder in ["{in ", "{free ", "{table}", "{now}", "{name}", "{by id}", "{delete}"] {
                assert!(!all.contains(placeholder), "{placeholder}: {all}");
            }
        }
    }
}
