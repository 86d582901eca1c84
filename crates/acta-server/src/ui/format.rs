//! Numbers, times and URLs for templates. These are methods because templates hold values by varying references.

use acta_core::{Family, Job, Json, Label, Namespace, State, Timestamp};
use askama::filters::{Html, Safe, escape};

pub(super) trait CountExt {
    /// With thousands separators.
    fn grouped(self) -> String;
    /// `1 job` or `2 jobs`.
    fn of(self, noun: &str) -> String;
}

impl CountExt for u64 {
    fn grouped(self) -> String {
        if self < 1_000 { self.to_string() } else { format!("{},{:03}", (self / 1_000).grouped(), self % 1_000) }
    }

    fn of(self, noun: &str) -> String {
        format!("{} {noun}{}", self.grouped(), if self == 1 { "" } else { "s" })
    }
}

pub(super) trait MillisExt {
    /// The magnitude in at most two units.
    fn duration(self) -> String;
}

impl MillisExt for i64 {
    fn duration(self) -> String {
        let pair = |large, large_unit, small, small_unit| match small {
            0 => format!("{large}{large_unit}"),
            _ => format!("{large}{large_unit} {small}{small_unit}"),
        };
        match self.unsigned_abs() / 1_000 {
            0 => format!("{}ms", self.unsigned_abs()),
            seconds @ 1..60 => format!("{seconds}s"),
            seconds @ 60..3_600 => pair(seconds / 60, 'm', seconds % 60, 's'),
            seconds @ 3_600..86_400 => pair(seconds / 3_600, 'h', seconds / 60 % 60, 'm'),
            seconds => pair(seconds / 86_400, 'd', seconds / 3_600 % 24, 'h'),
        }
    }
}

impl MillisExt for f64 {
    #[expect(clippy::cast_possible_truncation, reason = "fractions of a millisecond are not shown")]
    fn duration(self) -> String {
        (self as i64).duration()
    }
}

pub(super) trait TimeExt {
    /// `5s ago` or `in 5s`.
    fn relative(self, now: Timestamp) -> String;
    /// `2026-10-03 09:12:00 UTC`.
    fn absolute(self) -> String;
}

impl TimeExt for Timestamp {
    fn relative(self, now: Timestamp) -> String {
        match self.since_ms(now) {
            past @ ..=-1_000 => format!("{} ago", past.duration()),
            future @ 1_000.. => format!("in {}", future.duration()),
            _ => "now".into(),
        }
    }

    fn absolute(self) -> String {
        format!("{:.19} UTC", self.to_string().replace('T', " "))
    }
}

pub(super) trait TextExt {
    /// The start of a text that may be too long for a table.
    fn excerpt(&self) -> String;
}

impl TextExt for str {
    fn excerpt(&self) -> String {
        self.char_indices().nth(200).map_or_else(|| self.into(), |(end, _)| format!("{}…", &self[..end]))
    }
}

pub(super) trait JsonExt {
    /// Escapes carriage returns too, which an HTML parser would otherwise drop.
    fn verbatim(&self) -> Safe<String>;
}

impl JsonExt for Json {
    fn verbatim(&self) -> Safe<String> {
        let Ok(Safe(escaped)) = escape(self.as_str(), Html);
        Safe(escaped.to_string().replace('\r', "&#13;"))
    }
}

pub(super) trait QueueExt {
    fn kind(&self) -> &'static str;
    /// A lane's API path. The lanes `.` and `..` have none: a browser would resolve it to another route.
    fn lane_path(&self, lane: &Label) -> Option<String>;
}

impl QueueExt for Namespace {
    fn kind(&self) -> &'static str {
        match self.family() {
            Family::TransactionQueue => "Transaction queue",
            Family::JobQueue => "Job queue",
            Family::Plain => "Plain queue",
        }
    }

    fn lane_path(&self, lane: &Label) -> Option<String> {
        (!matches!(lane.as_str(), "." | ".."))
            .then(|| format!("/queues/{}/lanes/{}", self.path(), encode(lane.as_str())))
    }
}

pub(super) trait JobExt {
    /// The business key, or else the part of the id that does not repeat the queue's name.
    fn title(&self) -> String;
    /// What the job is doing, to follow the name of its state.
    fn activity(&self, now: Timestamp) -> String;
    /// The attempts that count towards the maximum.
    fn attempts(&self) -> u32;
}

impl JobExt for Job {
    fn title(&self) -> String {
        match (&self.identity.key, self.identity.id.as_str().rsplit_once("-item-")) {
            (Some(key), _) => key.to_string(),
            (None, Some((_, unique))) => format!("…{unique}"),
            (None, None) => self.identity.id.to_string(),
        }
    }

    fn activity(&self, now: Timestamp) -> String {
        let Self { standing, detail, .. } = self;
        let holder = standing.claimed_by.as_ref().map_or("", Label::as_str);
        match (standing.state, standing.run_at.filter(|at| *at > now), &detail.wait) {
            _ if standing.is_lapsed(now) => format!("lease of {holder} expired"),
            (State::Running, ..) => format!("on {holder}"),
            (State::Claimed, ..) => format!("by {holder}"),
            _ if standing.paused => "until the job is resumed".into(),
            _ if standing.lane_paused => "until the lane is resumed".into(),
            (State::Waiting, _, Some(signal)) => format!("for the signal “{signal}”"),
            (_, Some(at), _) if detail.exception.is_some() => format!("retries {}", at.relative(now)),
            (_, Some(at), _) => format!("starts {}", at.relative(now)),
            (state, ..) if state.is_final() => "just finished".into(),
            _ => "not claimed yet".into(),
        }
    }

    fn attempts(&self) -> u32 {
        self.standing.attempts.saturating_sub(self.standing.lost_leases)
    }
}

/// Encodes a path segment or a query value.
pub(super) fn encode(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>().replace('+', "%20")
}
