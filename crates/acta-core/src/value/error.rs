//! The error type shared by all stores.

use crate::value::{JobId, Namespace, State};

/// The result of every fallible call of this crate and of the stores.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The reason a call failed.
///
/// A rejected call changes no job. When only the kind of error matters, prefer predicates such as
/// [`Error::is_lease_lost`] to matching on variants.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An invalid argument.
    #[error("{what}{} {why}", quoted_unless_empty(given))]
    Invalid {
        /// The argument's name.
        what: &'static str,
        /// The value, truncated to one line.
        given: String,
        /// What is wrong with it.
        why: String,
    },
    /// A name differs from an existing one only by case.
    #[error("{what} {:?} differs from the existing {:?} only by case", shown(what, given), shown(what, existing))]
    #[allow(clippy::duplicated_attributes, reason = "the lint takes the two calls for attributes")]
    CaseDiffers {
        /// Which kind of name it is.
        what: &'static str,
        /// The requested name.
        given: String,
        /// The existing name.
        existing: String,
    },
    /// There is no such job (or lane, or queue).
    #[error("there is no {what} {:?}", shown(what, given))]
    NotFound {
        /// The kind of object.
        what: &'static str,
        /// Its id or name as given.
        given: String,
    },
    /// The job's state does not allow this.
    #[error("job {id} is {state}: {why}")]
    Refused {
        /// The job.
        id: JobId,
        /// Its state now.
        state: State,
        /// The request and the reason it was rejected.
        why: String,
    },
    /// The caller no longer holds the job, or never did. Nothing was changed.
    #[error("lease lost: job {id} is no longer held under {given}; it is {state}, claim {fence}{}", held_by(holder.as_deref()))]
    LeaseLost {
        /// The job.
        id: JobId,
        /// The fence, robot name or both that the caller supplied.
        given: String,
        /// The job's current fence.
        fence: u64,
        /// Its state now.
        state: State,
        /// The robot that claimed the job last.
        holder: Option<String>,
    },
    /// One element of a batch was refused, and with it the whole batch.
    #[error("element {index}: {source}")]
    At {
        /// Its position, from 0.
        index: usize,
        /// The element's error.
        source: Box<Error>,
    },
    /// The ledger is read-only: it was copied, or is being copied.
    #[error("{place} {why}")]
    Closed {
        /// The ledger's path or address.
        place: String,
        /// The reason and the fix.
        why: String,
    },
    /// The stored data is corrupt, from a newer release, or not a ledger.
    #[error("{place}: {why}")]
    Unreadable {
        /// File, row or column.
        place: String,
        /// What is wrong, and what to do.
        why: String,
    },
    /// The store is temporarily unavailable. The call failed and may be retried.
    #[error("{place}: {why}")]
    Unavailable {
        /// File or address.
        place: String,
        /// The underlying error message.
        why: String,
    },
    /// A resource that the call needs is locked or full. Other calls are unaffected, and this one may be retried.
    #[error("{place}: {why}")]
    Busy {
        /// File or address.
        place: String,
        /// A description of the locked resource.
        why: String,
    },
    /// The current state of a queue, lane or other resource does not allow this.
    #[error("{why}")]
    #[non_exhaustive]
    Conflict {
        /// What is in the way, and what to do.
        why: String,
        /// See [`Error::code`].
        code: Option<&'static str>,
    },
    /// The database refuses the call until an operator changes its set-up: a privilege, a password, a missing table.
    #[error("{place}: {why}")]
    #[non_exhaustive]
    Misconfigured {
        /// File or address.
        place: String,
        /// The database's message.
        why: String,
        /// See [`Error::code`].
        code: Option<&'static str>,
    },
    /// The ledger no longer admits this release. Jobs that the process holds can still be renewed and settled.
    #[error(
        "{place} admits only releases of format {oldest} and later, but this one has format {}",
        crate::value::Format::CURRENT
    )]
    #[non_exhaustive]
    NotAdmitted {
        /// The ledger's path or address.
        place: String,
        /// The oldest format that it admits.
        oldest: u32,
    },
    /// A server does not accept the caller's token, or the token lacks a right.
    #[error("{why}")]
    #[non_exhaustive]
    Forbidden {
        /// What is missing, and what to do.
        why: String,
    },
    /// Stops a read whose statement a store sends later, together with those of other reads. It never leaves the store.
    #[doc(hidden)]
    #[error("a read was postponed and not repeated")]
    Postponed,
}

// The remote protocol of release 0.5 has no field for these two codes. It carries them as these words, so never change them.
const OUTCOME_UNKNOWN: &str = "; the outcome is unknown";
const QUEUE_FULL: &str = "the queue is full";

/// A name as people read it. The error's fields keep the stored spelling of a queue.
fn shown(what: &str, name: &str) -> String {
    match name.parse::<crate::value::Namespace>() {
        Ok(queue) if what == "queue" => queue.path(),
        _ => name.to_owned(),
    }
}

fn quoted_unless_empty(given: &str) -> String {
    if given.is_empty() { String::new() } else { format!(" {given:?}") }
}

fn held_by(holder: Option<&str>) -> String {
    holder.map_or_default(|robot| format!(" by {robot:?}"))
}

/// Truncates a value to fit one line of an error message.
fn shortened(given: &str) -> String {
    const MAX: usize = 80;
    if given.chars().count() <= MAX {
        return given.to_owned();
    }
    let start: String = given.chars().take(MAX).collect();
    format!("{start}… ({} bytes)", given.len())
}

impl Error {
    /// Creates an [`Error::Invalid`].
    pub fn invalid(what: &'static str, given: &str, why: impl Into<String>) -> Self {
        Self::Invalid { what, given: shortened(given), why: why.into() }
    }

    /// Creates an [`Error::NotFound`].
    pub fn not_found(what: &'static str, given: &str) -> Self {
        Self::NotFound { what, given: shortened(given) }
    }

    /// A stable name for a cause that the variant does not tell: `outcome-unknown`, `queue-full` or
    /// `missing-key`. Later releases may add others.
    pub fn code(&self) -> Option<&'static str> {
        match self.root() {
            Self::Conflict { code, .. } | Self::Misconfigured { code, .. } => *code,
            Self::Unavailable { why, .. } => why.ends_with(OUTCOME_UNKNOWN).then_some("outcome-unknown"),
            Self::Busy { why, .. } => why.starts_with(QUEUE_FULL).then_some("queue-full"),
            _ => None,
        }
    }

    /// The error for a connection that was lost after the call was sent.
    pub fn outcome_unknown(place: &str, why: &str) -> Self {
        Self::Unavailable { place: place.into(), why: format!("{why}{OUTCOME_UNKNOWN}") }
    }

    /// Whether a write may have been committed. A settle is safe to repeat, as is an enqueue with a deduplication key.
    pub fn is_outcome_unknown(&self) -> bool {
        self.code() == Some("outcome-unknown")
    }

    /// The error for an add to a queue whose backlog has reached its cap.
    #[doc(hidden)]
    pub fn queue_full(queue: &Namespace, max_backlog: u32) -> Self {
        let why = format!("{QUEUE_FULL}: its unfinished jobs have reached the maxBacklog of {max_backlog}");
        Self::Busy { place: queue.path(), why }
    }

    /// Whether nothing was added because the queue's backlog has reached its cap. The call may be retried later.
    pub fn is_queue_full(&self) -> bool {
        self.code() == Some("queue-full")
    }

    /// Creates an [`Error::Conflict`]: the current state does not allow the call.
    pub fn conflict(why: impl Into<String>) -> Self {
        Self::Conflict { why: why.into(), code: None }
    }

    /// Like [`Error::conflict`], with a [code](Error::code).
    #[doc(hidden)]
    pub fn coded_conflict(code: &'static str, why: impl Into<String>) -> Self {
        Self::Conflict { why: why.into(), code: Some(code) }
    }

    /// The error for a shared batch that has met a lock, and has added nothing.
    #[doc(hidden)]
    pub fn locked() -> Self {
        Self::coded_conflict(
            "locked",
            "an open transaction holds a lock that one of these items needs; send each alone",
        )
    }

    /// Whether this is [`Error::locked`].
    #[doc(hidden)]
    pub fn is_locked(&self) -> bool {
        self.code() == Some("locked")
    }

    /// Creates an [`Error::Forbidden`]: the caller's token does not allow the call.
    pub fn forbidden(why: impl Into<String>) -> Self {
        Self::Forbidden { why: why.into() }
    }

    /// Creates an [`Error::Misconfigured`]: the database at `place` is not set up for the call.
    pub fn misconfigured(place: impl Into<String>, why: impl Into<String>) -> Self {
        Self::Misconfigured { place: place.into(), why: why.into(), code: None }
    }

    /// Creates an [`Error::NotAdmitted`]: the ledger at `place` admits only format `oldest` and later.
    pub fn not_admitted(place: impl Into<String>, oldest: u32) -> Self {
        Self::NotAdmitted { place: place.into(), oldest }
    }

    /// Adds the index of the batch element that caused the error.
    pub fn at(self, index: usize) -> Self {
        Self::At { index, source: Box::new(self) }
    }

    /// Removes the batch index, for callers that submitted a single element.
    pub fn alone(self) -> Self {
        match self {
            Self::At { source, .. } => source.alone(),
            other => other,
        }
    }

    fn root(&self) -> &Self {
        match self {
            Self::At { source, .. } => source.root(),
            other => other,
        }
    }

    /// Whether the error concerns one job rather than the store, so the rest of a batch can continue.
    pub fn is_job_specific(&self) -> bool {
        !self.is_permanent() && !self.is_unavailable()
    }

    /// The database will keep failing this way until an operator intervenes.
    pub fn is_permanent(&self) -> bool {
        matches!(
            self.root(),
            Self::Closed { .. }
                | Self::Unreadable { .. }
                | Self::Misconfigured { .. }
                | Self::NotAdmitted { .. }
                | Self::Forbidden { .. }
        )
    }

    /// Whether the caller's token does not allow the call.
    pub fn is_forbidden(&self) -> bool {
        matches!(self.root(), Self::Forbidden { .. })
    }

    /// The ledger needs a newer release. The process should exit, so that it is replaced.
    pub fn is_not_admitted(&self) -> bool {
        matches!(self.root(), Self::NotAdmitted { .. })
    }

    /// The caller's claim is over: stop the work, do not report its result.
    pub fn is_lease_lost(&self) -> bool {
        matches!(self.root(), Self::LeaseLost { .. })
    }

    /// The ledger was copied, or is being copied, and is read-only.
    pub fn is_closed(&self) -> bool {
        matches!(self.root(), Self::Closed { .. })
    }

    /// Whether the job's state forbids the operation.
    pub fn is_refused(&self) -> bool {
        matches!(self.root(), Self::Refused { .. } | Self::Conflict { .. })
    }

    /// There is no such job, lane or queue.
    pub fn is_not_found(&self) -> bool {
        matches!(self.root(), Self::NotFound { .. })
    }

    /// Whether an argument is invalid.
    pub fn is_invalid(&self) -> bool {
        matches!(self.root(), Self::Invalid { .. } | Self::CaseDiffers { .. })
    }

    /// Whether the store is unreachable, busy or misconfigured, so a later retry may succeed.
    pub fn is_unavailable(&self) -> bool {
        matches!(self.root(), Self::Unavailable { .. } | Self::Busy { .. } | Self::Misconfigured { .. })
    }

    /// Whether a resource that the call needs is locked or full.
    pub fn is_busy(&self) -> bool {
        matches!(self.root(), Self::Busy { .. })
    }

    /// A suggested fix, if there is one.
    pub fn hint(&self) -> Option<String> {
        match self.root() {
            Self::CaseDiffers { what, existing, .. } => Some(format!("write {:?}", shown(what, existing))),
            Self::LeaseLost { .. } => {
                Some("another robot may have claimed the job: stop working on it, and do not repeat its side effects".into())
            }
            Self::NotFound { what: "job", .. } => Some("check the id with `jobs list`; finished jobs are deleted after their retention period".into()),
            Self::NotFound { what: "queue", .. } => Some("`queues list` shows the existing queues".into()),
            Self::NotAdmitted { .. } => Some("replace this program with a newer release".into()),
            _ if self.is_outcome_unknown() => Some("a write may have been committed: check before repeating it; an add with --key and --unique, or a settle with --fence, is safe to repeat".into()),
            _ if self.is_queue_full() => Some("nothing was added; try again when jobs have finished, or raise the cap with `queues set --max-backlog`".into()),
            Self::Unavailable { .. } | Self::Busy { .. } => Some("nothing was changed; try again".into()),
            Self::Invalid { .. }
            | Self::NotFound { .. }
            | Self::Refused { .. }
            | Self::Closed { .. }
            | Self::Unreadable { .. }
            | Self::Misconfigured { .. }
            | Self::Conflict { .. }
            | Self::Forbidden { .. }
            | Self::Postponed
            | Self::At { .. } => None,
        }
    }
}

/// Rejects a size above its limit.
pub fn check_size(what: &'static str, size: usize, most: usize) -> Result<()> {
    if size <= most {
        return Ok(());
    }
    Err(Error::invalid(what, &size.to_string(), format!("is more than the {most} allowed")))
}

/// The most bytes in the text of a time, a duration or a rate. Leading zeros and annotations would allow any length.
pub const MAX_TIME_BYTES: usize = 100;

/// Refuses a text of more than `most` bytes.
pub fn check_length(what: &'static str, text: &str, most: usize) -> Result<()> {
    if text.len() <= most {
        return Ok(());
    }
    Err(Error::invalid(what, text, format!("has {} bytes, more than the {most} allowed", text.len())))
}

/// Replaces the error for something that does not exist with an empty answer.
pub fn if_found<T: Default>(answer: Result<T>) -> Result<T> {
    answer.or_else(|error| if error.is_not_found() { Ok(T::default()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_errors_of_released_stores_and_servers_keep_their_codes() {
        let (place, queue) = (String::from("db"), "q".parse().unwrap());
        let lost = Error::Unavailable { place: place.clone(), why: "closed; the outcome is unknown".into() };
        assert_eq!((&lost, lost.code()), (&Error::outcome_unknown("db", "closed"), Some("outcome-unknown")));
        let why = "the queue is full: its unfinished jobs have reached the maxBacklog of 5".into();
        let full = Error::Busy { place: Namespace::path(&queue), why };
        assert_eq!((&full, full.clone().at(3).code()), (&Error::queue_full(&queue, 5), Some("queue-full")));
        assert_eq!(Error::Unavailable { place, why: "closed".into() }.code(), None);
    }
}
