//! Saving steps on an application's connection.

use acta_core::model::Period;
use acta_core::{JobId, Json, Name, Namespace};

#[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
use crate::Opened;

/// A signal in an application's transaction.
#[derive(Clone, Debug)]
pub struct CallerSignal {
    /// The job's queue.
    pub queue: Namespace,
    /// The job.
    pub id: JobId,
    /// The signal's name.
    pub name: Name,
    /// Its data.
    pub payload: Json,
}

/// A request about a step, in an application's transaction.
#[derive(Clone, Copy, Debug)]
pub struct CallerStep<'s> {
    /// The job's queue.
    pub queue: &'s Namespace,
    /// The job.
    pub id: &'s JobId,
    /// The fence of its claim.
    pub fence: u64,
    /// The id of the step's call.
    pub name: &'s str,
    /// What to do.
    pub action: StepAction<'s>,
}

/// What a [`CallerStep`] does, and what it returns.
#[derive(Clone, Copy, Debug)]
pub enum StepAction<'s> {
    /// Begins the step, or returns the result that is already saved.
    Begin,
    /// Saves its result, and when it ran. PostgreSQL measures that itself, and returns the step's transaction.
    Save(&'s Json, Period),
    /// Returns a value if the step is saved, as far as this transaction can see.
    Find,
    /// For a step that is replayed: returns a mark that stands for the transaction.
    Mark,
    /// Returns a value unless the transaction with this mark was rolled back.
    Check(&'s Json),
    /// Returns the job's saved steps as pairs of name and value. Only SQLite needs this, for callers that cannot wait.
    ReadAll,
}

/// The [code](acta_core::Error::code) of the error for a step of a job that is being cancelled.
pub const CANCELLED: &str = "cancelled";

/// Why an application's transaction has failed, if another try may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionFault {
    /// A serialization failure or a deadlock.
    Conflict,
    /// The connection has ended.
    ConnectionLost,
}

impl TransactionFault {
    /// The fault that an error of a PostgreSQL driver, or one of its sources, stands for.
    pub fn of(error: &(dyn std::error::Error + 'static)) -> Option<Self> {
        std::iter::successors(Some(error), |error| error.source()).find_map(Self::of_driver)
    }

    #[allow(unused_variables, reason = "without a PostgreSQL driver, no error is one of these")]
    fn of_driver(error: &(dyn std::error::Error + 'static)) -> Option<Self> {
        #[cfg(feature = "sqlx-postgres")]
        match error.downcast_ref::<sqlx::Error>() {
            Some(sqlx::Error::Io(_)) => return Some(Self::ConnectionLost),
            Some(sqlx::Error::Database(error)) => return Self::of_sqlstate(&error.code()?),
            _ => {}
        }
        #[cfg(feature = "tokio-postgres")]
        if let Some(error) = error.downcast_ref::<tokio_postgres::Error>() {
            let is_io = std::error::Error::source(error).is_some_and(<dyn std::error::Error>::is::<std::io::Error>);
            return if error.is_closed() || is_io {
                Some(Self::ConnectionLost)
            } else {
                Self::of_sqlstate(error.code()?.code())
            };
        }
        None
    }

    #[cfg(any(feature = "sqlx-postgres", feature = "tokio-postgres"))]
    fn of_sqlstate(code: &str) -> Option<Self> {
        match code {
            "40001" | "40P01" => Some(Self::Conflict),
            "57P01" | "57P02" | "57P03" => Some(Self::ConnectionLost),
            _ => code.starts_with("08").then_some(Self::ConnectionLost),
        }
    }
}

/// A connection that can save steps.
#[cfg(any(feature = "sqlite", feature = "file", feature = "postgres"))]
pub trait StepConnection {
    /// Runs a statement on savepoints.
    fn savepoint_command(
        &mut self,
        ledger: &Opened,
        sql: &'static str,
    ) -> impl Future<Output = acta_core::Result<()>> + Send;

    /// Performs a [`StepAction`]. After an error, the caller must roll back to its savepoint.
    fn ledger_step(
        &mut self,
        ledger: &Opened,
        step: CallerStep<'_>,
    ) -> impl Future<Output = acta_core::Result<Option<Json>>> + Send;
}
