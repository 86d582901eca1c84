//! Arrays of the ledger's composite types, in PostgreSQL's binary format.
//!
//! The driver would look these types up in the catalogue with prepared statements, which transaction poolers do not
//! support. So a parameter leaves its type to the server, and a result comes as bytes from `array_send`.

use std::error::Error as StdError;

use acta_core::{Error, Result};
use bytes::{Buf as _, BufMut as _, BytesMut};
use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, to_sql_checked};

use super::codec::get;
use super::connection::Param;

type DriverResult<T> = std::result::Result<T, Box<dyn StdError + Sync + Send>>;

/// A parameter that is an array of records. Its type in `params!` is `UNKNOWN`.
#[derive(Debug, Default)]
pub(super) struct Composites {
    bytes: BytesMut,
    count: i32,
}

impl Composites {
    /// Appends a record, whose fields must have exactly the types of the composite type's attributes.
    pub(super) fn push(&mut self, fields: &[Param<'_>]) -> Result<()> {
        self.count += 1;
        let record = |out: &mut BytesMut| {
            out.put_i32(fields.len().try_into()?);
            for (value, kind) in fields {
                out.put_u32(kind.oid());
                with_length(out, |out| value.to_sql_checked(kind, out))?;
            }
            Ok(IsNull::No)
        };
        with_length(&mut self.bytes, record).map_err(|error| Error::invalid("job", "", error.to_string()))
    }
}

/// Writes a value after its length, which is -1 for null.
fn with_length(out: &mut BytesMut, write: impl FnOnce(&mut BytesMut) -> DriverResult<IsNull>) -> DriverResult<()> {
    let start = out.len();
    out.put_i32(-1);
    if let IsNull::No = write(out)? {
        let length = i32::try_from(out.len() - start - 4)?;
        out[start..start + 4].copy_from_slice(&length.to_be_bytes());
    }
    Ok(())
}

impl ToSql for Composites {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> DriverResult<IsNull> {
        // One dimension, no nulls, the element type, the length and the first index. From version 14 on, the server
        // checks the element type only if it expects a built-in one.
        for word in [1, 0, Type::RECORD.oid().cast_signed(), self.count, 1] {
            out.put_i32(word);
        }
        out.put_slice(&self.bytes);
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    to_sql_checked!();
}

/// The value of a `jsonb` field.
#[derive(Debug)]
pub(super) struct Jsonb(pub(super) String);

impl ToSql for Jsonb {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> DriverResult<IsNull> {
        const VERSION: u8 = 1;
        out.put_u8(VERSION);
        out.put_slice(self.0.as_bytes());
        Ok(IsNull::No)
    }

    fn accepts(kind: &Type) -> bool {
        *kind == Type::JSONB
    }

    to_sql_checked!();
}

/// The fields of a record that have yet to be read.
pub(super) struct Fields<'r>(&'r [u8]);

impl<'r> Fields<'r> {
    /// The records in the last column of the first row, which holds the result of `array_send`.
    pub(super) fn of(rows: &'r [Row]) -> Result<Vec<Self>> {
        let row = rows.first().ok_or_else(|| unreadable("there is no row"))?;
        let records = Vec::<&[u8]>::from_sql(&Type::BYTEA_ARRAY, get(row, row.len() - 1)?).map_err(unreadable)?;
        // Each starts with its number of fields.
        Ok(records.into_iter().map(|record| Self(record.get(4..).unwrap_or_default())).collect())
    }

    /// Reads the next field.
    pub(super) fn read<T: FromSql<'r>>(&mut self) -> Result<T> {
        self.try_read().map_err(unreadable)
    }

    fn try_read<T: FromSql<'r>>(&mut self) -> DriverResult<T> {
        let kind = Type::from_oid(self.0.try_get_u32()?).filter(T::accepts).ok_or("a field has another type")?;
        let Ok(length) = usize::try_from(self.0.try_get_i32()?) else { return T::from_sql_null(&kind) };
        T::from_sql(&kind, self.0.split_off(..length).ok_or("a field is cut off")?)
    }
}

fn unreadable(why: impl std::fmt::Display) -> Error {
    Error::Unreadable { place: "a record in a PostgreSQL result".into(), why: why.to_string() }
}
