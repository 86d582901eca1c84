//! Randomness that is handed in: the functions of the database use of it what they need.

use std::collections::VecDeque;

use acta_core::Random;
use tokio::sync::MutexGuard;

/// Numbers of a source that were randoms, and perhaps not used yet.
pub(super) struct RandomBuffer {
    source: Box<dyn Random>,
    kept: VecDeque<u64>,
}

/// The numbers of a call. Where no source is handed in there are none, and the database draws its own.
pub(super) struct RandomValues<'s>(pub(super) Option<MutexGuard<'s, RandomBuffer>>);

impl std::fmt::Debug for RandomBuffer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RandomBuffer").field("kept", &self.kept.len()).finish_non_exhaustive()
    }
}

impl RandomBuffer {
    pub(super) fn new(source: Box<dyn Random>) -> Self {
        Self { source, kept: VecDeque::new() }
    }
}

impl RandomValues<'_> {
    /// The next `count` numbers, which stay the next ones until they are taken.
    pub(super) fn peek<T>(&mut self, count: usize, of: impl Fn(u64) -> T) -> Option<Vec<T>> {
        let randoms = self.0.as_mut()?;
        while randoms.kept.len() < count {
            let next = randoms.source.next_u64();
            randoms.kept.push_back(next);
        }
        Some(randoms.kept.iter().take(count).map(|&word| of(word)).collect())
    }

    /// The first `count` numbers were used.
    pub(super) fn take(&mut self, count: usize) {
        if let Some(randoms) = &mut self.0 {
            let count = count.min(randoms.kept.len());
            randoms.kept.drain(..count);
        }
    }
}
