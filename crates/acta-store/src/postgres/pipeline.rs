//! Statements that are sent without waiting for each other's results.

use std::pin::Pin;
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use futures_util::future::maybe_done;
use tokio_postgres::types::{IsNull, ToSql, Type, to_sql_checked};

use super::connection::Param;

pub(super) type EncodingError = Box<dyn std::error::Error + Sync + Send>;

/// A parameter in its wire format, which outlives the value that it was made from. `None` is null.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Encoded(Option<Bytes>);

impl Encoded {
    pub(super) fn of((value, of_type): &Param<'_>) -> Result<Self, EncodingError> {
        let mut bytes = BytesMut::new();
        Ok(Self(matches!(value.to_sql_checked(of_type, &mut bytes)?, IsNull::No).then(|| bytes.freeze())))
    }

    pub(super) fn params(values: &[(Self, Type)]) -> Vec<Param<'_>> {
        values.iter().map(|(value, of_type)| (value as _, of_type.clone())).collect()
    }

    pub(super) fn size(&self) -> usize {
        self.0.as_ref().map_or(0, Bytes::len)
    }
}

impl ToSql for Encoded {
    fn to_sql(&self, _type: &Type, out: &mut BytesMut) -> Result<IsNull, EncodingError> {
        let Some(bytes) = &self.0 else { return Ok(IsNull::Yes) };
        out.extend_from_slice(bytes);
        Ok(IsNull::No)
    }

    fn accepts(_type: &Type) -> bool {
        true
    }

    to_sql_checked!();
}

/// A statement that waits to be sent, and whose result is not needed.
pub(super) enum Deferred {
    /// One or more statements without parameters.
    Command(String),
    Statement(&'static str, Vec<(Encoded, Type)>),
}

impl Deferred {
    pub(super) async fn run(&self, client: &tokio_postgres::Client) -> Result<(), tokio_postgres::Error> {
        match self {
            Self::Command(sql) => client.batch_execute(sql).await,
            Self::Statement(sql, values) => client.query_typed(sql, &Encoded::params(values)).await.map(drop),
        }
    }
}

/// Awaits calls of one connection, and returns their results or the first error. A call is sent at its first poll, so
/// they all share a round trip and run in order.
pub(super) async fn in_order<T, E>(
    calls: impl Iterator<Item = impl Future<Output = Result<T, E>>>,
) -> Result<Vec<T>, E> {
    let mut calls: Vec<_> = calls.map(|call| maybe_done(Box::pin(call))).collect();
    std::future::poll_fn(|context| {
        let pending = calls.iter_mut().map(|call| Pin::new(call).poll(context)).filter(Poll::is_pending).count();
        if pending == 0 { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    calls.iter_mut().filter_map(|call| Pin::new(call).take_output()).collect()
}
