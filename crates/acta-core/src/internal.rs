//! Items that only the other Acta crates need. They are not for applications, and may change in any release.

pub use crate::interface::claim::{MAX_PARKED, NextOutlook, cut_short};
pub use crate::interface::deliver::check_deliveries;
pub use crate::interface::interruption::Interruption;
pub use crate::interface::list::page_bytes;
pub use crate::interface::receipt;
pub use crate::interface::scan::Scan;
pub use crate::interface::{derived, parts};
pub use crate::loops::relay::batch::{Deliverable, batches, cut, take_followers};
pub use crate::loops::relay::row::Delivery;
pub use crate::loops::relay::validation::Polled;
pub use crate::model::attributes::{
    MAX_METADATA, decode_attributes, encode_attributes, follower, initial_attributes, mark_handled, set_follower,
    set_import, share_attributes,
};
pub use crate::model::grouping::Signature;
pub use crate::model::history::is_known_event;
pub use crate::model::holder::{Holder, HolderId, is_named, robot_of};
pub use crate::model::queue_config::{has_partitions, join_config, split_config};
pub use crate::model::retention::{
    SCHEDULE_PREFIX, STALE_STATS_MS, is_request_key, own_prefix, request_key, request_retention,
};
pub use crate::model::search::{Hit, Search};
pub use crate::model::{bounded, failure_queue, gate, log, sharing, steps, successor_lanes, unknown, waits};
pub use crate::rules::conclusion::{FailureOrigin, RunFacts, StopCause, Unstopped, conclude};
pub use crate::rules::debounce::is_replaced_by;
pub use crate::rules::deliver::delivery_record;
pub use crate::rules::demand::MAX_DEMAND;
pub use crate::rules::enqueue::shrinking;
pub use crate::rules::journal::{
    Cut, LateStart, Overtaken, Replay, SavedCall, SavedFailure, acted_on, has_history, titles as step_titles,
};
pub use crate::rules::plan::{Plan, UNSTORABLE};
pub use crate::rules::timeouts::timed_out;
pub use crate::rules::turns::TURN_PREFIX;
pub use crate::rules::waits::{
    Deadline, Excerpt, FailedTry, KnownWait, Outcomes, OutcomesNote, PendingWait, PlannedRetry, Resolution, SavedSteps,
    StepTransaction, TentativeStep, WaitAnswer, WaitCall, WaitQuestion, ended_wait, gone_on_without_children,
    has_parallel_signal_waits, known_waits, replay_warning, resolve, suspension,
};
pub use crate::value::digest::{hex, sha256};
pub use crate::value::envelope;
pub use crate::value::error::{MAX_TIME_BYTES, check_length, check_size, if_found};
pub use crate::value::pointer::{has_value_at, scalar_at};

/// The times of claims and steps, and the calls that read them.
pub mod life {
    pub use crate::interface::life::*;
    pub use crate::interface::timed_contents::{ENTRY_TIMES, STEP_TIMES, holds_times};
    pub use crate::model::times::*;
}

pub mod links {
    pub use crate::rules::links::*;
}

pub mod wire {
    pub use crate::wire::*;
}
