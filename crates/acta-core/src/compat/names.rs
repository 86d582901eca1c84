//! Former names, by the module that re-exports them.
//!
//! An enum or a trait is a plain re-export, because a type alias could not be used in every place where it was.
#![allow(deprecated, clippy::wildcard_imports)]

macro_rules! renamed {
    (type $old:ident = $new:ident) => {
        #[doc(hidden)]
        #[deprecated = concat!("renamed to `", stringify!($new), "`")]
        pub type $old = $new;
    };
    (const $old:ident: $type:ty = $new:path) => {
        #[doc(hidden)]
        #[deprecated = concat!("renamed to `", stringify!($new), "`")]
        pub const $old: $type = $new;
    };
}

pub(crate) mod job {
    use crate::JobState;

    renamed!(type Standing = JobState);
}

pub(crate) mod name {
    use crate::name::shell_quote;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `shell_quote`")]
    pub fn shell_word(text: &str) -> String {
        shell_quote(text)
    }
}

pub(crate) mod policy {
    use crate::policy::*;

    renamed!(const MOST_LOST_LEASES: u32 = MAX_LOST_LEASES);
    renamed!(const MOST_DUE: usize = MAX_DUE);
    renamed!(const MOST_PER_CALL: usize = MAX_PER_CALL);
    renamed!(const MOST_ENQUEUED: usize = MAX_ENQUEUED);
    renamed!(const MOST_PRIORITY: u8 = MAX_PRIORITY);
    renamed!(const MOST_WORKERS: usize = MAX_WORKERS);
}

pub(crate) mod relay {
    use crate::relay::*;
    use crate::{Label, Result, Span};

    renamed!(type Failing = QueueBackoff);
    renamed!(const MOST_HOLD: Span = MAX_LEASE);
    renamed!(const MOST_TAKEN: usize = MAX_TAKEN);
    renamed!(const MOST_REFUSALS: u32 = MAX_REFUSALS);
    renamed!(const KNOWN_FOR: Span = DEDUP_WINDOW);

    #[doc(hidden)]
    #[deprecated(note = "renamed to `check_relay_lease`")]
    pub fn check_hold(hold: Span) -> Result<()> {
        check_relay_lease(hold)
    }

    pub use crate::relay::PollOutcome as Found;
    pub use crate::relay::RejectionAction as Next;

    renamed!(type Arrival = ValidatedRow);

    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_delivery_key`")]
    pub fn is_of_delivery(key: &Label) -> bool {
        is_delivery_key(key)
    }

    renamed!(type Look = PollResult);
    renamed!(type Held = RelayLease);
    renamed!(type Standing = OutboxStats);
    renamed!(type Why = DiscardAudit);
    renamed!(type Which = QuarantineFilter);
    renamed!(type Judged = ValidatedRows);
}

pub(crate) mod root {
    use crate::MemoryQueue;

    #[doc(hidden)]
    #[deprecated(note = "renamed to `checks`")]
    pub mod audit {
        pub use crate::checks::*;

        renamed!(type Whole = UniquenessCheck);
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `stats`")]
    pub mod vitals {
        pub use crate::stats::*;
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `memory`")]
    pub mod book {
        pub use super::Book;
        pub use crate::memory::*;
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `snapshot`")]
    pub mod shelf {
        pub use crate::snapshot::{SnapshotBackend as Keeper, SnapshotStore as Shelf, *};
    }

    renamed!(type Book = MemoryQueue);

    pub use super::job::Standing;
    pub use crate::QueueConfig as QueuePolicy;
}

pub(crate) mod stats {
    use crate::stats::WorkerInfo;

    renamed!(type Card = WorkerInfo);
}

pub(crate) mod store {
    use crate::store::*;
    use crate::{Result, Timestamp};

    renamed!(type Nothing = EmptyClaim);

    pub use crate::store::EmptyReason as Why;
    pub use crate::store::JobUpdate as News;

    renamed!(type Parcel = ExportChunk);
    renamed!(type Evidence = CopyPreconditions);

    #[doc(hidden)]
    #[deprecated(note = "renamed to `check_copy_source`")]
    pub async fn may_leave(from: &dyn Store, now: Timestamp) -> Result<()> {
        check_copy_source(from, now).await
    }

    #[doc(hidden)]
    #[deprecated(note = "renamed to `abandon_copy`")]
    pub async fn give_up_copy(from: &dyn Store, to: Option<&dyn Store>, names: (&str, &str)) -> Result<()> {
        abandon_copy(from, to, names).await
    }
}

impl crate::Error {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_job_specific`")]
    pub fn is_of_one_job(&self) -> bool {
        self.is_job_specific()
    }
}

impl crate::Family {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `status_is_ambiguous`")]
    pub fn word_is_shared(self, state: crate::State, business: bool) -> bool {
        self.status_is_ambiguous(state, business)
    }
}

impl crate::store::JobFilter {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `status_names`")]
    pub fn status_words() -> Vec<&'static str> {
        Self::status_names()
    }
}

impl crate::Json {
    renamed!(const MOST_BYTES: usize = Self::MAX_BYTES);
    renamed!(const MOST_DEPTH: usize = Self::MAX_DEPTH);
}

impl crate::relay::Pace {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `record_success`")]
    pub fn went_well(&mut self, found: crate::relay::PollOutcome) -> u64 {
        self.record_success(found)
    }
}

impl crate::relay::QueueBackoff {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `record_success`")]
    pub fn went_well(&mut self, queue: &str) {
        self.record_success(queue);
    }
}

impl crate::State {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `from_name`")]
    pub fn from_word(word: &str) -> Option<Self> {
        Self::from_name(word)
    }
}

impl crate::relay::Row {
    #[doc(hidden)]
    #[deprecated(note = "renamed to `lane_key`")]
    pub fn line(&self) -> Option<(&str, &str)> {
        self.lane_key()
    }
}
