//! What a reader of a job's feed gets.

use acta_core::model::Exception;
use acta_core::{JobId, Json, Name, State};
use serde::Serialize;

/// One event of a job's feed. A reader who resumes after its `cursor` misses nothing, and gets nothing twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(tag = "type", rename_all = "camelCase")]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum StreamEvent {
    /// A `value` that the handler has emitted, under the name `stream` and inside `step`. The second call of the step
    /// `llm` is `llm#2`. Later events have a higher `number`.
    Data {
        cursor: String,
        job: JobId,
        #[cfg_attr(feature = "openapi", schema(required))]
        step: Option<String>,
        #[cfg_attr(feature = "openapi", schema(required))]
        stream: Option<Name>,
        number: u64,
        value: Json,
    },
    /// The code of this `job` and `step` runs again. Discard the events that you have of both, from the number `from` on.
    Reset {
        cursor: String,
        job: JobId,
        #[cfg_attr(feature = "openapi", schema(required))]
        step: Option<String>,
        from: u64,
    },
    /// The job's latest progress text.
    Progress { cursor: String, job: JobId, text: String },
    /// The job's latest state, while it is unfinished.
    State { cursor: String, job: JobId, state: State },
    /// The job has finished, with an `output` or an `error`. The error leaves out its details.
    End {
        cursor: String,
        job: JobId,
        state: State,
        output: Json,
        #[cfg_attr(feature = "openapi", schema(required))]
        error: Option<Exception>,
    },
}

impl StreamEvent {
    /// Where to resume.
    pub fn cursor(&self) -> &str {
        match self {
            Self::Data { cursor, .. }
            | Self::Reset { cursor, .. }
            | Self::Progress { cursor, .. }
            | Self::State { cursor, .. }
            | Self::End { cursor, .. } => cursor,
        }
    }

    /// Whether this is a reset that makes an `earlier` event void.
    pub fn voids(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::Reset { job, step, from, .. }, Self::Data { job: its_job, step: its_step, number, .. }) => {
                job == its_job && step == its_step && number >= from
            }
            _ => false,
        }
    }
}

/// The next events of a feed.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct StreamPage {
    /// The events, oldest first.
    pub items: Vec<StreamEvent>,
    /// The cursor from which to go on.
    pub next: String,
    /// Whether the job has finished, and the reader has had everything.
    pub ended: bool,
}
