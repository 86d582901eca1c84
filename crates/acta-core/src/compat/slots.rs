//! Programs build an [`Identity`] and a [`Definition`] field by field, so neither can gain a field. What they have gained
//! is kept in a private slot of the id and of the name, which also carries it through wrappers of a store.
//!
//! Add no other slot: a job's next value belongs in its [`Attributes`], and a new type is `#[non_exhaustive]`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::num::NonZeroI64;
use std::sync::{Arc, LazyLock};

use crate::{Attributes, Definition, Identity, Span};

/// It is no part of its owner's value, so all slots are equal.
#[derive(Clone)]
pub(crate) struct Slot<T>(Option<T>);

pub(crate) type AttributeSlot = Slot<Arc<Attributes>>;
/// In milliseconds, plus one.
pub(crate) type TimeoutSlot = Slot<NonZeroI64>;

impl<T> Slot<T> {
    pub(crate) const EMPTY: Self = Self(None);
}

impl<T> PartialEq for Slot<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Slot<T> {}

impl<T> PartialOrd for Slot<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for Slot<T> {
    fn cmp(&self, _: &Self) -> Ordering {
        Ordering::Equal
    }
}

impl<T> Hash for Slot<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Identity {
    /// The job's optional attributes.
    pub fn attributes(&self) -> &Attributes {
        static NONE: LazyLock<Attributes> = LazyLock::new(Attributes::default);
        self.id.slot.0.as_deref().unwrap_or(&NONE)
    }

    /// Sets the attributes.
    pub fn with_attributes(mut self, attributes: Attributes) -> Self {
        self.id.slot = Slot((!attributes.is_empty()).then(|| Arc::new(attributes)));
        self
    }
}

impl PartialEq for Identity {
    fn eq(&self, other: &Self) -> bool {
        let Self { id, name, lane, key, dedup_key, payload, created_at, backoff, lease, traceparent } = other;
        (&self.id, &self.name, &self.lane, &self.key, &self.dedup_key) == (id, name, lane, key, dedup_key)
            && (&self.payload, &self.created_at, &self.backoff) == (payload, created_at, backoff)
            && (&self.lease, &self.traceparent, self.attributes()) == (lease, traceparent, other.attributes())
    }
}

impl Definition {
    /// How long an attempt of its jobs may take, from the claim.
    pub fn timeout(&self) -> Option<Span> {
        self.name.slot.0.map(|stored| Span::from_millis(stored.get() - 1))
    }

    /// Sets the timeout. Call it after setting `name`, because a new name starts without one.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Option<Span>) -> Self {
        self.name.slot = Slot(timeout.and_then(|timeout| NonZeroI64::new(timeout.as_millis() + 1)));
        self
    }
}
