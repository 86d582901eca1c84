//! Passes injected random values to the SQL functions, which consume as many as they need.

use std::collections::VecDeque;

use acta_core::Random;
use tokio::sync::MutexGuard;

/// Values drawn from the source but not yet consumed.
pub(super) struct RandomBuffer {
    source: Box<dyn Random>,
    kept: VecDeque<u64>,
}

/// The values for one call. Without an injected source, the database generates its own.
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
    /// The next `count` values, without consuming them.
    pub(super) fn peek<T>(&mut self, count: usize, of: impl Fn(u64) -> T) -> Option<Vec<T>> {
        let randoms = self.0.as_mut()?;
        while randoms.kept.len() < count {
            let next = randoms.source.next_u64();
            randoms.kept.push_back(next);
        }
        Some(randoms.kept.iter().take(count).map(|&bits| of(bits)).collect())
    }

    /// Consumes the first `count` values.
    pub(super) fn take(&mut self, count: usize) {
        if let Some(randoms) = &mut self.0 {
            let count = count.min(randoms.kept.len());
            randoms.kept.drain(..count);
        }
    }
}
