//! Programs build a [`Definition`] field by field, so it cannot gain one. In memory its timeout is therefore kept in a
//! private slot of its name, which also carries it through wrappers of a store.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::num::NonZeroI64;

use crate::{Definition, Span};

/// The timeout in milliseconds, plus one. It is no part of the name's value, so all slots are equal.
#[derive(Clone, Copy, Default)]
pub(crate) struct TimeoutSlot(Option<NonZeroI64>);

impl PartialEq for TimeoutSlot {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for TimeoutSlot {}

impl PartialOrd for TimeoutSlot {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for TimeoutSlot {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl Hash for TimeoutSlot {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Definition {
    /// How long an attempt of its jobs may take, from the claim.
    pub fn timeout(&self) -> Option<Span> {
        self.name.1.0.map(|stored| Span::from_millis(stored.get() - 1))
    }

    /// Sets the timeout. Call it after setting `name`, because a new name starts without one.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Option<Span>) -> Self {
        self.name.1 = TimeoutSlot(timeout.and_then(|timeout| NonZeroI64::new(timeout.as_millis() + 1)));
        self
    }
}
