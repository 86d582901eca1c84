//! Tells the processes that follow a job when it changes.
//!
//! A notification for every settle would slow all workers down. So a follower announces its jobs every second, and the
//! processes that listen send a notification only for those.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use acta_core::interface::Changes;
use acta_core::{JobId, Namespace};
use tokio::time::Instant;

use super::notify::{Notifier, lock};

/// The previous release ignores notifications that start with a question mark.
const FOLLOWED: &str = "?followed ";
const CHANGED: &str = "?changed ";
/// A notification may have 8,000 bytes.
const ROWS_PER_NOTIFICATION: usize = 350;
const RENEW_AFTER: Duration = Duration::from_millis(900);
const FORGET_AFTER: Duration = Duration::from_secs(5);

/// The rows of followed jobs, with the time at which each was last announced.
#[derive(Debug, Default)]
struct Rows(Mutex<HashMap<u64, Instant>>);

impl Rows {
    /// Notes these rows, and returns those that were due to be announced.
    fn renew(&self, rows: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let (mut known, now) = (lock(&self.0), Instant::now());
        known.retain(|_, at| now - *at < FORGET_AFTER);
        let mut due = Vec::new();
        for row in rows {
            if known.get(&row).is_none_or(|at| now - *at >= RENEW_AFTER) {
                known.insert(row, now);
                due.push(row);
            }
        }
        due
    }

    fn has_any<'i>(&self, mut ids: impl Iterator<Item = &'i JobId>) -> bool {
        let known = lock(&self.0);
        !known.is_empty()
            && ids.any(|id| id.row().and_then(|row| known.get(&row)).is_some_and(|at| at.elapsed() < FORGET_AFTER))
    }
}

#[derive(Debug, Default)]
pub(super) struct Followed {
    /// By queue: the changes of the jobs that any process follows.
    pub(super) changes: Changes,
    here: Rows,
    elsewhere: Rows,
}

impl Followed {
    /// Takes a notification of another process, and ignores those that are not about followed jobs.
    pub(super) fn hear(&self, payload: &str) {
        if let Some(rows) = payload.strip_prefix(FOLLOWED) {
            self.elsewhere.renew(rows.split(' ').filter_map(|row| row.parse().ok()));
        } else if let Some(Ok(queue)) = payload.strip_prefix(CHANGED).map(str::parse) {
            self.changes.note(&queue);
        }
    }
}

impl Notifier {
    /// See `Store::followed`.
    pub(super) async fn follow(self: &Arc<Self>, queue: &Namespace, rows: Vec<u64>, seen: Option<u64>) -> Option<u64> {
        let watch = self.followed.changes.watch(queue);
        self.listen();
        if !self.is_listening() {
            return None;
        }
        for some in self.followed.here.renew(rows).chunks(ROWS_PER_NOTIFICATION) {
            let rows: Vec<_> = some.iter().map(u64::to_string).collect();
            self.send_soon(format!("{FOLLOWED}{}", rows.join(" ")));
        }
        Some(watch.after(seen).await)
    }

    /// Call it once the state, the attempts or the progress of these jobs may have changed.
    pub(super) fn tell_followers<'i>(
        self: &Arc<Self>,
        queue: &Namespace,
        ids: impl Iterator<Item = &'i JobId> + Clone,
    ) {
        if self.followed.here.has_any(ids.clone()) {
            self.followed.changes.note(queue);
        }
        if self.followed.elsewhere.has_any(ids) {
            self.send_soon(format!("{CHANGED}{queue}"));
        }
    }
}
