//! Finds the queues whose waiting workers must be woken after a commit. The commit may come from any process, or from
//! an application's own transaction, so only the data can tell which queues it affects.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use acta_core::{Changes, Result};

use super::connection::{Db, statement};

/// How often to check for commits that ring no bell, while a worker is waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The pause after a check of the queues is at least `MIN_REST`, and at least `REST_FACTOR` times the check's duration.
const MIN_REST: Duration = Duration::from_millis(2);
const REST_FACTOR: u32 = 5;

pub(super) struct Lookout {
    /// The last `data_version` that was seen for workers, and the last for followers.
    version: i64,
    followed_version: Option<i64>,
    /// When the next job of each queue was due at the last look, by the queue's number.
    due: HashMap<i64, i64>,
    not_before: Instant,
}

impl Lookout {
    pub(super) fn new(db: &Db) -> Result<Self> {
        Ok(Self {
            version: db.data_version()?,
            followed_version: None,
            due: HashMap::new(),
            not_before: Instant::now(),
        })
    }

    /// The time until the next poll. During the pause after a check, that is the end of the pause, so that a ring in
    /// between is handled then.
    pub(super) fn next_poll_in(&self) -> Duration {
        self.not_before.checked_duration_since(Instant::now()).unwrap_or(POLL_INTERVAL)
    }

    /// After a commit, wakes the queues that have work, and those whose next job is due at another time.
    pub(super) fn poll(&mut self, db: &Db, changes: &Changes) {
        let start = Instant::now();
        if start >= self.not_before
            && let Some(version) = db.data_version().ok().filter(|version| *version != self.version)
        {
            self.version = version;
            // After an error, wake all workers. Their own claims then report it.
            self.look(db, changes).unwrap_or_else(|_| changes.note_all());
            self.not_before = start + MIN_REST.max(start.elapsed() * REST_FACTOR);
        }
    }

    /// Whether anything was committed since the last call. An error counts, so that the followers' own reads report it.
    pub(super) fn has_commits(&mut self, db: &Db) -> bool {
        let version = db.data_version().ok();
        std::mem::replace(&mut self.followed_version, version) != version
    }

    fn look(&mut self, db: &Db, changes: &Changes) -> Result<()> {
        let mut due = HashMap::with_capacity(self.due.len());
        db.all(statement!("outlooks"), [], |row| {
            let (ns, has_work, due_at) = (row.get(0)?, row.get::<_, bool>(2)?, row.get::<_, Option<i64>>(3)?);
            due.extend(due_at.map(|at| (ns, at)));
            if (has_work || due_at.is_some_and(|at| self.due.get(&ns) != Some(&at)))
                && let Ok(queue) = row.get_ref(1)?.as_str()?.parse()
            {
                changes.note(&queue);
            }
            Ok(())
        })?;
        self.due = due;
        Ok(())
    }
}
