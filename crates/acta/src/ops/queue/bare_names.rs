//! A name without its kind means different queues in different interfaces. So one that may mean another is refused.

use acta_core::{Namespace, Result};

use super::Queue;

/// What a bare name leads to.
#[derive(Debug)]
pub enum BareName {
    /// Its queue exists.
    Existing,
    /// No queue has the name yet.
    New,
    /// Its queue does not exist, but one of another kind has the name.
    Doubtful {
        /// What is wrong.
        message: String,
        /// The full names to choose from.
        hint: String,
    },
}

impl BareName {
    /// Looks at the queue that the name means. Others count only if the caller `sees` them.
    pub async fn of(queue: &Queue, sees: impl Fn(&Namespace) -> bool) -> Result<Self> {
        if queue.exists().await? {
            return Ok(Self::Existing);
        }
        let others: Vec<_> = queue.namesakes().await?.iter().filter(|other| sees(other)).map(Namespace::path).collect();
        if others.is_empty() {
            return Ok(Self::New);
        }
        let meant = queue.namespace();
        Ok(Self::Doubtful {
            message: format!("{} means {meant:#}, and there is no such queue", meant.name()),
            hint: format!("did you mean {}? To mean a new queue, write {meant:#}", others.join(" or ")),
        })
    }
}
