//! Formats jobs, queues and URLs. Methods are used because templates hold values at varying reference depths.

use std::ops::Range;

pub(super) use acta::internal::text::{CountExt, MillisExt, TextExt, TimeExt};
use acta_core::model::waits::takes_any;
use acta_core::value::envelope::Envelope;
use acta_core::{Family, Job, JobId, Json, Label, Namespace, State, Timestamp};
use askama::filters::{Html, Safe, escape};

pub(super) trait JsonExt {
    /// Escapes the JSON for HTML, including carriage returns, which an HTML parser would otherwise drop.
    fn verbatim(&self) -> Safe<String>;
    /// The id of the key, if the value is encrypted.
    fn key_id(&self) -> Option<String>;
    /// The value without its ciphertext, or `None` if no part of it is readable.
    fn readable(&self) -> Option<Json>;
}

impl JsonExt for Json {
    fn key_id(&self) -> Option<String> {
        Some(Envelope::of(self)?.parts().map_or("unknown", |(_, key, _)| key).into())
    }

    fn readable(&self) -> Option<Json> {
        let Some(Envelope { readable, .. }) = Envelope::of(self) else { return Some(self.clone()) };
        serde_json::to_string(&readable).ok().filter(|_| !readable.is_empty()).map(Json::trusted)
    }

    fn verbatim(&self) -> Safe<String> {
        let Ok(Safe(escaped)) = escape(self.as_str(), Html);
        Safe(escaped.to_string().replace('\r', "&#13;"))
    }
}

pub(super) trait QueueExt {
    fn kind(&self) -> &'static str;
    /// The route that pauses or resumes a lane. The name is in the query, because browsers and proxies rewrite paths.
    fn lane_route(&self, action: &str, lane: &Label) -> String;
    /// The same for a robot.
    fn robot_route(&self, action: &str, robot: &str) -> String;
}

impl QueueExt for Namespace {
    fn kind(&self) -> &'static str {
        match self.family() {
            Family::TransactionQueue => "Transaction queue",
            Family::JobQueue => "Job queue",
            Family::Plain => "Plain queue",
        }
    }

    fn lane_route(&self, action: &str, lane: &Label) -> String {
        format!("/queues/{}/lanes/{action}?lane={}", self.path(), encode(lane.as_str()))
    }

    fn robot_route(&self, action: &str, robot: &str) -> String {
        format!("/queues/{}/robots/{action}?robot={}", self.path(), encode(robot))
    }
}

pub(super) trait JobExt {
    /// See [`job_title`].
    fn title(&self) -> String;
    /// What the job is doing, shown after the name of its state.
    fn activity(&self, now: Timestamp) -> String;
    /// When its latest claim began and ended, if it is running or if it has succeeded or failed.
    fn run(&self, now: Timestamp) -> Option<Range<Timestamp>>;
    /// The attempts that count towards the maximum.
    fn attempts(&self) -> u32;
}

impl JobExt for Job {
    fn title(&self) -> String {
        job_title(&self.identity.id, self.identity.key.as_ref())
    }

    fn activity(&self, now: Timestamp) -> String {
        let Self { standing: job_state, detail, .. } = self;
        let holder = job_state.claimed_by.as_ref().map_or("", Label::as_str);
        match (job_state.state, job_state.run_at.filter(|at| *at > now), &detail.wait) {
            _ if job_state.is_lapsed(now) => format!("lease of {holder} expired"),
            (State::Running, ..) => format!("on {holder}"),
            (State::Claimed, ..) => format!("by {holder}"),
            _ if job_state.paused => "until the job is resumed".into(),
            _ if job_state.lane_paused => "until the lane is resumed".into(),
            (State::Waiting, ..) if detail.awaits_dependencies() => "for its dependencies".into(),
            (State::Waiting, ..) if detail.awaits_children() => "for its children".into(),
            (State::Waiting, _, Some(signal)) if takes_any(signal.as_str()) => "for a signal".into(),
            (State::Waiting, _, Some(signal)) => format!("for the signal “{signal}”"),
            (_, Some(at), _) if detail.exception.is_some() => format!("retries {}", at.relative(now)),
            (_, Some(at), _) => format!("starts {}", at.relative(now)),
            _ if job_state.holds_lane() => "holds the lane".into(),
            (state, ..) if state.is_final() => "just finished".into(),
            _ => "not claimed yet".into(),
        }
    }

    fn run(&self, now: Timestamp) -> Option<Range<Timestamp>> {
        let standing = &self.standing;
        let has_run = standing.state.is_held() || matches!(standing.state, State::Succeeded | State::Failed);
        Some(standing.claimed_at.filter(|_| has_run)?..standing.finished_at.unwrap_or(now))
    }

    fn attempts(&self) -> u32 {
        self.shown_attempts()
    }
}

/// The business key, or else the part of the id that does not repeat the queue's name.
pub(super) fn job_title(id: &JobId, key: Option<&Label>) -> String {
    match (key, id.as_str().rsplit_once("-item-")) {
        (Some(key), _) => key.to_string(),
        (None, Some((_, unique))) => format!("…{unique}"),
        (None, None) => id.to_string(),
    }
}

/// Encodes a path segment or a query value.
pub(super) fn encode(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>().replace('+', "%20")
}
